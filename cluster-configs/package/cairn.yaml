# The settings of the node that cairn.service runs. As it stands here, that is a whole database on this machine, which
# only this machine can reach. Restart the service after a change.
#
# /usr/share/doc/cairn/manual/Configuration.md has every key, with its default and its range.
# /usr/share/doc/cairn/examples/three-machines.yaml is this file for a cluster.

cluster:
  # The name and the first nodes are fixed at the first start. `cairn node add` adds nodes later; a node that it has
  # prepared needs no section "cluster".
  name: cairn
  # The node's number, and its addresses for clients, for peers, and for browsers and probes.
  nodes:
    - "1 client=127.0.0.1:27017 peer=127.0.0.1:27117 http=127.0.0.1:28017"

node:
  # The folder for all data. It has to belong to the user cairn. Removing the package leaves it as it is.
  data: /var/lib/cairn
  # Where else to take clients. Beyond loopback the node has to require users and TLS.
  # listen: ["0.0.0.0"]

# Without these, every program on this machine owns the data. `cairn cert` makes the files, and `cairn user add` the
# first user.
# security:
#   users: require
#   tls: require
#   authority: /etc/cairn/ca.pem
#   certificate: /etc/cairn/node.pem

# Encrypts the data on the disk with the key that `cairn key generate` prints. Nobody can read the data without it.
# encryption:
#   key-file: /etc/cairn/master.key

# Backs the data up every day, and can bring back any second of the last week. A folder has to belong to the user
# cairn, on another disk. The variables for s3://BUCKET/PREFIX go into /etc/default/cairn, with mode 600.
# backup:
#   to: /mnt/backups/cairn

# The cache takes about half of the machine's memory. Say less where other large programs run.
# storage:
#   cache-bytes: 1GiB
