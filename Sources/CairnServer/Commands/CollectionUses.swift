import CairnBSON
import CairnRouter

/// How often commands on each collection came over a loop, and how long they took.
struct CollectionUses: Sendable {
    /// Collections that are told apart; beyond that, those that have rested longest are forgotten.
    static let collectionsMax = 10_000

    /// As `top` names them.
    enum Kind: Int, CaseIterable, Sendable {
        case queries, getmore, insert, update, remove, commands

        init(_ kind: CommandSpecification.Kind) {
            self =
                switch kind {
                case .query: .queries
                case .getmore: .getmore
                case .insert: .insert
                case .update: .update
                case .remove: .remove
                case .command: .commands
                }
        }

        var isWrite: Bool { self == .insert || self == .update || self == .remove }
    }

    struct Use: Sendable {
        /// The number of the last command on it, among those on all collections.
        fileprivate var last = 0
        private var counts = [Int64](repeating: 0, count: Kind.allCases.count)
        private var microseconds = [Int64](repeating: 0, count: Kind.allCases.count)

        /// For each kind, how many took a number of microseconds that has so many bits.
        private var histograms = [UInt32](repeating: 0, count: Kind.allCases.count * bucketCount)
        private static let bucketCount = 32

        mutating func add(_ kind: Kind, microseconds time: Int64, as number: Int) {
            last = number
            let bucket = min(time.bitWidth - time.leadingZeroBitCount, Self.bucketCount - 1)
            histograms[kind.rawValue * Self.bucketCount + bucket] &+= 1
            counts[kind.rawValue] += 1
            microseconds[kind.rawValue] += time
        }

        mutating func add(_ other: Use) {
            for index in histograms.indices { histograms[index] &+= other.histograms[index] }
            for index in counts.indices {
                counts[index] += other.counts[index]
                microseconds[index] += other.microseconds[index]
            }
        }

        /// As `latencyStats` of `$collStats`.
        func latencies(withHistograms: Bool) -> Document {
            func part(_ kinds: [Kind]) -> Value {
                var part: Document = [
                    "latency": .int64(kinds.reduce(0) { $0 + microseconds[$1.rawValue] }),
                    "ops": .int64(kinds.reduce(0) { $0 + counts[$1.rawValue] }),
                ]
                guard withHistograms else { return .document(part) }
                var buckets: [Value] = []
                for bucket in 0..<Self.bucketCount {
                    let count: Int64 = kinds.reduce(0) {
                        $0 + Int64(histograms[$1.rawValue * Self.bucketCount + bucket])
                    }
                    if count > 0 { buckets.append(["micros": .int64((1 << bucket) / 2), "count": .int64(count)]) }
                }
                part.append("histogram", .array(BSONArray(buckets)))
                return .document(part)
            }
            return [
                "reads": part([.queries, .getmore]), "writes": part([.insert, .update, .remove]),
                "commands": part([.commands]), "transactions": part([]),
            ]
        }

        var document: Document {
            func part(_ kinds: [Kind]) -> Value {
                [
                    "time": .int64(kinds.reduce(0) { $0 + microseconds[$1.rawValue] }),
                    "count": .int64(kinds.reduce(0) { $0 + counts[$1.rawValue] }),
                ]
            }
            var document: Document = [
                "total": part(Kind.allCases), "readLock": part(Kind.allCases.filter { !$0.isWrite }),
                "writeLock": part(Kind.allCases.filter(\.isWrite)),
            ]
            for kind in Kind.allCases { document.append("\(kind)", part([kind])) }
            return document
        }
    }

    private var uses: [String: Use] = [:]
    private var noted = 0

    subscript(namespace: String) -> Use { uses[namespace] ?? Use() }

    mutating func note(_ namespace: String, _ kind: Kind, microseconds: Int64) {
        // A command that was refused for its name comes here too.
        guard namespace.utf8.count <= Namespace.bytesMax, !namespace.utf8.contains(0) else { return }
        if uses.count >= Self.collectionsMax, uses[namespace] == nil {
            // A tenth at once, so that the search for the oldest is rare.
            let oldest = uses.values.map { $0.last }.sorted()[Self.collectionsMax / 10]
            for name in uses.compactMap({ $0.value.last < oldest ? $0.key : nil }) { uses[name] = nil }
        }
        noted += 1
        uses[namespace, default: Use()].add(kind, microseconds: microseconds, as: noted)
    }

    mutating func forget(_ namespace: String) { uses[namespace] = nil }

    mutating func forget(database: String) {
        let prefix = Array("\(database).".utf8)
        for name in uses.keys.filter({ $0.utf8.starts(with: prefix) }) { uses[name] = nil }
    }

    mutating func add(_ other: CollectionUses) {
        for (namespace, use) in other.uses { uses[namespace, default: Use()].add(use) }
    }

    var sorted: [(namespace: String, use: Use)] { uses.sorted { $0.key < $1.key }.map { ($0.key, $0.value) } }
}
