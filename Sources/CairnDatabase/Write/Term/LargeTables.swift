import Synchronization

/// Keeps tables of many entries alive until nobody else has them, so that another thread can free them: each entry has
/// memory of its own.
final class LargeTables {
    /// Safety (`@unchecked Sendable`): nobody else has these tables.
    private struct Unused: @unchecked Sendable { var tables: [TipTable] = [] }

    /// Fewer are freed on the loop.
    private static let entriesMin = 5_000
    /// For a host that never asks for ``takeFreeing()``: it frees the oldest where it stands.
    private static let entriesMax = 4_000_000

    private var tables: [TipTable] = []

    func keep(_ table: TipTable) {
        guard table.generation >= Self.entriesMin, !tables.contains(where: { $0 === table }) else { return }
        while tables.reduce(0, { $0 + $1.generation }) > Self.entriesMax { tables.removeFirst() }
        tables.append(table)
    }

    /// What frees the unused ones on the thread that calls it; nil when there are none.
    func takeFreeing() -> (@Sendable () -> Void)? {
        var unused = Unused()
        for place in tables.indices.reversed() where isKnownUniquelyReferenced(&tables[place]) {
            unused.tables.append(tables.remove(at: place))
        }
        guard !unused.tables.isEmpty else { return nil }
        let held = Mutex(unused)
        return { held.withLock { $0 = Unused() } }
    }
}
