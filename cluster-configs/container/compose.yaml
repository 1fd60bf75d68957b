# A closed cluster of three containers. Containerfile says how the package gets here. Then:
#   MONGO_INITDB_ROOT_PASSWORD=... docker compose up
# A service that mounts the volume "ca" at /ca connects with
#   mongodb://root:PASSWORD@cairn-1,cairn-2,cairn-3/?tlsCAFile=/ca/ca.pem
# Three containers on one machine outlast the loss of a container, and not that of the machine.

x-image: &image
  image: cairn
  pull_policy: never

x-node: &node
  <<: *image
  restart: unless-stopped
  depends_on:
    certificates:
      condition: service_completed_successfully
  # A node hands its leaderships over before it ends.
  stop_grace_period: 30s
  # Each node sizes its cache by this. Without it each would count on all the memory of the machine.
  mem_limit: 2g
  ulimits:
    nofile: 65536

x-cluster: &cluster
  CAIRN_CLUSTER_NAME: cairn
  CAIRN_CLUSTER_NODES: >-
    1 client=cairn-1:27017 peer=cairn-1:27117 http=cairn-1:28017,
    2 client=cairn-2:27017 peer=cairn-2:27117 http=cairn-2:28017,
    3 client=cairn-3:27017 peer=cairn-3:27117 http=cairn-3:28017

services:
  # Makes the authority once, and at each "up" new certificates for the nodes. No node sees the authority's key.
  certificates:
    <<: *image
    build:
      context: .
      dockerfile: Containerfile
    command: [certificates, cairn-1, cairn-2, cairn-3]
    volumes: ["authority:/data/db", "certificates:/certificates", "ca:/ca"]

  cairn-1:
    <<: *node
    hostname: cairn-1
    environment:
      <<: *cluster
      CAIRN_NODE_ID: "1"
      MONGO_INITDB_ROOT_USERNAME: ${MONGO_INITDB_ROOT_USERNAME:-root}
      MONGO_INITDB_ROOT_PASSWORD: ${MONGO_INITDB_ROOT_PASSWORD:?name the password of the first user}
    ports: ["127.0.0.1:27017:27017"]
    volumes: ["data-1:/data/db", "certificates:/certificates:ro"]

  cairn-2:
    <<: *node
    hostname: cairn-2
    environment:
      <<: *cluster
      CAIRN_NODE_ID: "2"
    ports: ["127.0.0.1:27018:27017"]
    volumes: ["data-2:/data/db", "certificates:/certificates:ro"]

  cairn-3:
    <<: *node
    hostname: cairn-3
    environment:
      <<: *cluster
      CAIRN_NODE_ID: "3"
    ports: ["127.0.0.1:27019:27017"]
    volumes: ["data-3:/data/db", "certificates:/certificates:ro"]

volumes:
  authority:
  certificates:
  ca:
  data-1:
  data-2:
  data-3:
