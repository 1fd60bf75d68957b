/// What transactions did with lists to which every value is appended once, and the search for anomalies in that.
///
/// A list at the end tells the order of its writes, and a read tells its place among them. From both follow the
/// dependencies between transactions, in whose cycles the anomalies are, as Adya has defined them.
public struct AppendHistory {
    public enum Step {
        case append(Int, to: Int)
        case read([Int], of: Int)
    }

    public enum Outcome { case committed, aborted, unknown }

    public struct Transaction {
        public var steps: [Step]
        public var outcome: Outcome
        /// When its client began it, and heard its outcome, by one clock for all.
        public var began: UInt64
        public var ended = UInt64.max

        public init(_ steps: [Step] = [], _ outcome: Outcome = .unknown, began: UInt64 = 0) {
            self.steps = steps
            self.outcome = outcome
            self.began = began
        }

        fileprivate var appends: [(value: Int, key: Int)] {
            steps.compactMap { if case .append(let value, let key) = $0 { (value, key) } else { nil } }
        }
    }

    private enum Dependency { case writeWrite, writeRead, readWrite }
    private typealias Edge = (to: Int, kind: Dependency)
    private struct Anomaly: Error { let text: String }

    public var transactions: [Transaction]

    public init(_ transactions: [Transaction] = []) { self.transactions = transactions }

    /// The first thing that snapshot isolation or real time forbids, or serializability.
    ///
    /// - Parameter lists: by key, as they are when everything is at rest.
    public func anomaly(given lists: [Int: [Int]], isSerializable: Bool) -> String? {
        do throws(Anomaly) {
            let edges = try dependencies(lists, writers(of: lists), countsAbortedReads: !isSerializable)
            let searches: [(name: String, follows: (_ last: Dependency, _ next: Dependency) -> Bool)] = [
                ("G0, a cycle of writes", { $1 == .writeWrite }),
                ("G1c, a cycle of writes and reads", { $1 != .readWrite }),
                ("G-single or a long fork", { $0 != .readWrite || $1 != .readWrite }),
                ("write skew", { _, _ in isSerializable }),
            ]
            for (name, follows) in searches {
                guard let cycle = Self.cycle(in: edges, follows) else { continue }
                return "\(name): " + cycle.map { "\($0.kind) \(transactions[$0.to].steps)" }.joined(separator: ", ")
            }
            return nil
        } catch {
            return error.text
        }
    }

    /// Who has written each value of the lists, having checked that those are all of some and nothing of the others.
    private func writers(of lists: [Int: [Int]]) throws(Anomaly) -> [Int: Int] {
        var writers: [Int: Int] = [:]
        for (place, transaction) in transactions.enumerated() {
            let kept = transaction.appends.filter { lists[$0.key]?.contains($0.value) == true }
            if transaction.outcome == .aborted, !kept.isEmpty {
                throw Anomaly(text: "G1a, an aborted write is there: \(transaction.steps)")
            }
            if kept.count < transaction.appends.count, transaction.outcome == .committed || !kept.isEmpty {
                throw Anomaly(text: "a lost update: only \(kept) is left of \(transaction.steps)")
            }
            for (value, _) in kept { writers[value] = place }
        }
        guard writers.count == lists.values.joined().count else {
            throw Anomaly(text: "a value is there twice, or nobody has written it: \(lists)")
        }
        return writers
    }

    private func dependencies(
        _ lists: [Int: [Int]], _ writers: [Int: Int], countsAbortedReads: Bool
    ) throws(Anomaly) -> [[Edge]] {
        var edges = [[Edge]](repeating: [], count: transactions.count)
        func link(_ from: Int?, _ to: Int?, _ kind: Dependency) {
            if let from, let to, from != to { edges[from].append((to, kind)) }
        }
        for (_, list) in lists.sorted(by: { $0.key < $1.key }) {
            for (one, next) in zip(list, list.dropFirst()) { link(writers[one], writers[next], .writeWrite) }
        }
        let written = Set(writers.values)
        for (place, transaction) in transactions.enumerated() {
            var own: [Int: [Int]] = [:]
            for step in transaction.steps {
                switch step {
                case .append(let value, let key): own[key, default: []].append(value)
                case .read(let values, let key):
                    let (list, mine) = (lists[key] ?? [], own[key] ?? [])
                    guard values.suffix(mine.count) == mine[...] else {
                        throw Anomaly(text: "a read misses its own writes: \(transaction.steps)")
                    }
                    let seen = values.dropLast(mine.count)
                    guard list.starts(with: seen) else {
                        throw Anomaly(text: "G1a, a read of what is not in \(list): \(transaction.steps)")
                    }
                    let last = seen.last.flatMap { writers[$0] }
                    let next = seen.count < list.count ? writers[list[seen.count]] : nil
                    if last != nil, last == next {
                        throw Anomaly(text: "G1b, a read of half a transaction in \(list): \(transaction.steps)")
                    }
                    let missed = list.dropFirst(seen.count).compactMap { writers[$0] }.map { transactions[$0] }
                    if let earlier = missed.first(where: { $0.outcome == .committed && $0.ended < transaction.began }) {
                        throw Anomaly(text: "a stale read: \(transaction.steps) began after \(earlier.steps) had ended")
                    }
                    // One that is aborted has had a snapshot too, but nothing was validated for it.
                    guard countsAbortedReads || transaction.outcome == .committed || written.contains(place) else {
                        continue
                    }
                    link(last, place, .writeRead)
                    link(place, next, .readWrite)
                }
            }
        }
        return edges
    }

    /// A cycle in which each edge may follow the one before it. Depth first, with a stack of its own.
    private static func cycle(in edges: [[Edge]], _ follows: (Dependency, Dependency) -> Bool) -> [Edge]? {
        func state(_ edge: Edge) -> Int { 2 * edge.to + (edge.kind == .readWrite ? 1 : 0) }
        var isOnPath: [Int: Bool] = [:]
        for first in edges.joined() where isOnPath[state(first)] == nil {
            var path = [(edge: first, tried: 0)]
            isOnPath[state(first)] = true
            while let (edge, tried) = path.last {
                guard tried < edges[edge.to].count else {
                    isOnPath[state(path.removeLast().edge)] = false
                    continue
                }
                path[path.count - 1].tried += 1
                let next = edges[edge.to][tried]
                guard follows(edge.kind, next.kind) else { continue }
                switch isOnPath[state(next)] {
                case true: return path.map(\.edge).drop { state($0) != state(next) }.dropFirst() + [next]
                case false: break
                default:
                    isOnPath[state(next)] = true
                    path.append((next, 0))
                }
            }
        }
        return nil
    }
}
