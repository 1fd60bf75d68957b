# A closed cluster of three machines. Each has this file as /etc/cairn/cairn.yaml, and its own number in
# /etc/default/cairn, such as CAIRN_NODE_ID=2. The page Deploying has the steps.

cluster:
  # The name and the first nodes are fixed at the first start.
  name: hill
  # Each name has to lead to the same address on all machines, also on its own. Debian's /etc/hosts gives a machine's
  # own name 127.0.1.1; take that line out.
  nodes:
    - "1 client=db1.example.net:27017 peer=db1.example.net:27117 http=db1.example.net:28017"
    - "2 client=db2.example.net:27017 peer=db2.example.net:27117 http=db2.example.net:28017"
    - "3 client=db3.example.net:27017 peer=db3.example.net:27117 http=db3.example.net:28017"

node:
  data: /var/lib/cairn

security:
  users: require
  tls: require
  # The same on all machines, and with every client.
  authority: /etc/cairn/ca.pem
  # This machine's certificate and key.
  certificate: /etc/cairn/node.pem
