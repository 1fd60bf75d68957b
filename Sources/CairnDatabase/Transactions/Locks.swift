import CairnProtocol

/// Who holds which lock. A lock is the id key of a document, or the beginning that all entries of one value in a unique
/// index have.
struct Locks {
    private var single: [[UInt8]: OpenTransaction] = [:]
    /// The values of long arrays, each array in one step. A holder may have a value in several.
    private var bulks: [(values: UniqueBulk, holder: OpenTransaction)] = []

    var isEmpty: Bool { single.isEmpty && bulks.isEmpty }

    subscript(key: [UInt8]) -> OpenTransaction? {
        if let holder = single[key] { return holder }
        return bulks.first { key.starts(with: $0.values.index.prefix) && $0.values.entry(of: key[...]) != nil }?.holder
    }

    mutating func take(_ key: [UInt8], for transaction: OpenTransaction) {
        assert(self[key] == nil, "a lock is taken twice")
        single[key] = transaction
        transaction.locks.append(key)
    }

    /// - Parameter new: how many of them it does not hold yet.
    mutating func take(_ values: UniqueBulk, new: Int, for transaction: OpenTransaction) {
        guard new > 0, !bulks.contains(where: { $0.values.entries.table === values.entries.table }) else { return }
        bulks.append((values, transaction))
        transaction.bulkLockCount += new
    }

    mutating func release(_ transaction: OpenTransaction) {
        for key in transaction.locks { single[key] = nil }
        if transaction.bulkLockCount > 0 { bulks.removeAll { $0.holder === transaction } }
    }

    /// Traps unless every lock has its one holder among these. O(locks).
    func checkInvariants(of all: [SessionStamp: OpenTransaction]) {
        precondition(single.count == all.values.reduce(0) { $0 + $1.locks.count }, "locks are miscounted")
        let holders = Array(single.values) + bulks.map(\.holder)
        precondition(holders.allSatisfy { all[$0.id] === $0 }, "a lock has outlived its transaction")
    }
}
