import CairnProtocol
import CairnTestSupport

/// What a run does. Each run draws its own, so that faults meet in all combinations and most runs are not drowned in them.
struct Plan {
    var nodes = 3
    var faultNanoseconds: UInt64 = 4_000_000_000
    var clients = 4

    // The network.
    var lossPermille: UInt64 = 0
    var duplicationPermille: UInt64 = 0
    var corruptionPermille: UInt64 = 0
    var strayPermille: UInt64 = 0
    var longDelayPermille: UInt64 = 0
    var delayMax: UInt64 = 1_000_000
    var reorders = false
    var partitions = false

    // Processes.
    var crashes = false
    var pauses = false
    /// Whether an operator drains nodes and takes them back, and the controllers declare silent nodes lost.
    var membership = false
    var transfers = false

    // Disks.
    var slowDisks = false
    var diskErrors = false
    var fullDisks = false
    var rot = false

    // Clocks.
    var drift = false
    var driftBeyondBound = false
    var wallJumps = false

    // How the nodes are set up.
    var smallLogs = false
    var defersReads = false
    /// Whether loops behave as beside a herd: writes are parked, and a turn has time for one or two steps.
    var hasHerds = false
    var tabletsHaveWAL = true
    var encrypts = false
    /// Whether collections begin whole in one group and are spread while clients work.
    var spreads = false
    /// Whether collections begin whole, and the controllers shard each one that has reached a table. Not drawn.
    var shardsBySize = false
    /// Whether nodes begin at the level before the newest, and are upgraded while the faults last. Not drawn.
    var upgrades = false
    /// Whether there are clients of transactions too. Not drawn.
    var transactions = false
    /// Whether their collections are missing until their first writes make them. Not drawn.
    var transactionsMakeCollections = false
    /// Whether change streams are watched too. Not drawn.
    var streams = false
    /// Whether ordinary documents go ahead in pieces, as those of megabytes do. Not drawn.
    var ships = false
    /// Whether collections are renamed, dropped, changed and replaced beside long writes. Not drawn.
    var rotates = false
    /// Whether registers have words, a place and a vector, and are also read by those. Not drawn.
    var searches = false

    /// The level of the cluster and of its nodes' build at the start.
    var firstLevel: Level { Level(rawValue: Level.known.upperBound.rawValue - (upgrades ? 1 : 0)) }

    /// What all nodes have, and the cluster therefore comes to require.
    var protections: Set<Protection> { encrypts ? [.encryption] : [] }

    init() {}

    init(drawnFrom random: inout SeededGenerator) {
        membership = random.oneIn(4)
        nodes = membership ? 4 + Int(random.next() % 2) : 3
        if random.oneIn(3) { lossPermille = random.next() % 100 }
        if random.oneIn(3) { duplicationPermille = random.next() % 300 }
        if random.oneIn(8) { corruptionPermille = 1 + random.next() % 5 }
        if random.oneIn(2) { strayPermille = random.next() % 60 }
        if random.oneIn(4) { longDelayPermille = random.next() % 20 }
        if random.oneIn(3) { delayMax = 1_000_000 + random.next() % 20_000_000 }
        reorders = random.oneIn(4)
        partitions = random.oneIn(2)
        crashes = random.oneIn(2)
        pauses = random.oneIn(3)
        transfers = random.oneIn(3)
        slowDisks = random.oneIn(4)
        diskErrors = random.oneIn(8)
        fullDisks = random.oneIn(8)
        rot = random.oneIn(8)
        drift = random.oneIn(2)
        driftBeyondBound = random.oneIn(8)
        wallJumps = random.oneIn(6)
        smallLogs = random.oneIn(2)
        defersReads = random.oneIn(2)
        tabletsHaveWAL = !random.oneIn(3)
        encrypts = random.oneIn(8)
        spreads = random.oneIn(3)
    }
}
