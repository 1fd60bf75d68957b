# A cluster of three nodes on this machine. All nodes read this one file; `--node N` says which of them one is.
# Every key can also be set by environment (CAIRN_RAFT_HEARTBEAT_MS=50) or, where `cairn serve --help` says so, by flag.
# Sources/cairn/Cairn.docc/Configuration.md has the range of each key, and says whether it can change later.

cluster:
  # All nodes of a cluster share this name; peers of another name are refused.
  name: local-3
  # number, and the addresses for clients, for peers, and for browsers and probes
  nodes:
    - "1 client=127.0.0.1:27017 peer=127.0.0.1:27117 http=127.0.0.1:28017"
    - "2 client=127.0.0.1:27018 peer=127.0.0.1:27118 http=127.0.0.1:28018"
    - "3 client=127.0.0.1:27019 peer=127.0.0.1:27119 http=127.0.0.1:28019"
  # Raft groups that hold data. Fixed once the cluster has data.
  groups: 6
  # Copies of everything. A cluster goes on while a majority of them lives.
  # This is the number that it begins with; `cairn cluster replicas` changes it later.
  replicas: 3
  # Seconds of a node's silence after which its replicas are made anew on other nodes, if there are enough; 0 leaves
  # that to `cairn node drain`.
  rebuild-after-seconds: 600
  # Bytes on the disk at which a collection is spread over all groups, while clients use it. Until then it is whole in
  # one group, with the others of its database. 0 spreads every new collection from the start.
  spread-at-bytes: 536870912
  # Drivers see the nodes as the members of this replica set, and without it as routers.
  # replica-set: rs0

node:
  # Which of the nodes above this is, and its folder. Nodes that share a file get both by --node and --data.
  # id: 1
  # data: /var/lib/cairn
  # Where to listen for clients instead of the node's client address, which one of them has to cover: HOST or HOST:PORT.
  # listen: ["127.0.0.1", "[::1]"]
  # Threads that serve clients and groups. One is best where nodes share the cores of a machine.
  event-loops: 1
  # Connections that clients may hold at once.
  connections: 10000
  # Room for messages above 256 KiB that are being read or answered. Further ones wait.
  # request-bytes: 256MiB
  # Whether clients may make the node's commands fail. Not for production.
  # test-commands: false
  # The newest level that the node says it knows. A lower one keeps the way back to an older release open.
  # level: 7

raft:
  # Milliseconds between a leader's heartbeats (10 to 1,000).
  heartbeat-ms: 100
  # A follower campaigns after half to all of this time without one (at least five heartbeats; the same on all nodes).
  election-timeout-ms: 1000
  # Milliseconds without a request after which a group falls silent, until somebody needs it: no heartbeats, no timers.
  # 0 keeps all groups awake.
  quiet-after-ms: 5000
  # Log that a group keeps for lagging peers, in bytes and entries; whoever lags further gets a snapshot.
  log-bytes: 67108864
  log-entries: 100000

storage:
  # Bytes of writes that a group collects in memory before they become a table.
  memtable-bytes: 33554432
  # Whether a tablet keeps a log of its own. The Raft log makes everything durable already; this one only spares its
  # replay after a SIGKILL, for a second write of everything.
  tablet-wal: false
  # Bytes of table blocks that all groups of a node keep in memory. Left out, a node takes half of what memtables and
  # queries leave of the memory that it may use, shared with the other nodes at its host, and says so in its log when it
  # starts.
  # cache-bytes: 268435456
  # Threads that read what is not in the cache, and run queries that look at many documents. As many again fetch
  # single documents, which so wait for no query.
  reader-threads: 4
  # Bytes of that cache and the memtables of all groups together: beyond it the largest memtable is written out early,
  # and writes slow down. 0 is the cache and 256 MiB, or the cache and four memtables if that is more.
  memory-bytes: 0
  # Bytes of the disk that stay free. Below it a node gives its leaderships to nodes with room and takes deletes only;
  # below half of it nothing, until there is room again.
  reserve-bytes: 268435456
  # Bytes a second that compactions may write; 0 sets no limit.
  compaction-bytes-per-second: 0
  # Seconds between two passes over the indexes with expireAfterSeconds, which delete what is past.
  ttl-sleep-seconds: 60
  # Seconds for which snapshot reads can go back. What was overwritten stays on the disk for as long.
  # history-seconds: 75

# What is recorded for change streams (watched or always), and how much of it each group keeps.
# change-streams:
#   record: watched
#   keep-seconds: 86400
#   keep-bytes: 1073741824

# Where the cluster backs itself up and archives its changes, how often, and how far back a moment can be restored.
# backup:
#   to: /var/backups/cairn
#   every-seconds: 86400
#   keep-seconds: 604800

# Without these, whoever reaches a port owns the data. Sources/cairn/Cairn.docc/Security.md closes a cluster.
# security:
#   users: require
#   iterations: 15000
#   tls: require
#   certificate: /etc/cairn/node.pem
#   private-key: /etc/cairn/node.key
#   authority: /etc/cairn/ca.pem
#   revoked: /etc/cairn/revoked.pem
#   # A mode for the peer port alone, and a secret by which nodes know each other without certificates.
#   peers: require
#   key-file: /etc/cairn/peers.key
#   # Whether a node that does not require users and TLS may listen beyond loopback.
#   open: false

# Lines of JSON about logins, refusals and changes. Each list keeps only the events that it names.
# audit:
#   path: /var/log/cairn/audit.json
#   kinds: [login, refusal, user]
#   users: [ada@admin]
#   namespaces: [shop, stock.prices]

# Data at rest is encrypted where a master key is given: 64 hexadecimal digits that `cairn key generate` prints, in a
# file, from a command, or in the environment as CAIRN_ENCRYPTION_KEY. In a folder that was in the clear before, what is
# written from then on is encrypted; older files stay as they are until compactions replace them.
# encryption:
#   key-file: /etc/cairn/master.key
#   key-command: "vault kv get -field=key secret/cairn"
#   key: the digits themselves; better given in the environment than here
# To change the master key, start each node once with the old one too, from one of these:
#   previous-key-file: /etc/cairn/old.key
#   previous-key-command: "vault kv get -field=old secret/cairn"
#   previous-key: the digits themselves

log:
  # trace, debug, info, notice, warning, error or critical
  level: info
  # Milliseconds for which an event loop may be held before the log names what held it (10 to 60,000).
  # long-turn-ms: 100
  # Left out, the log has no values of documents and filters, and profiles have them. true: neither has; false: both.
  # redact: true
