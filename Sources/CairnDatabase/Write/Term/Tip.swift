import CairnBSON
import CairnStorage

/// What this leader has proposed and not yet applied, laid over the applied state.
///
/// Two generations of tables: new proposals write into the younger; the older is dropped once all of its proposals are
/// applied, and then the younger takes its place. An entry may so stay on after the engine has it; it says the same.
///
/// A table that another thread has filled comes in as one more older generation.
///
/// The tip belongs to one term: a leader that loses office drops it with everything in it, because a proposal that did
/// not commit must leave no trace, least of all in what is derived from it later.
///
/// Range deletions are not entered here: they only ever cover a dropped collection or a dropped index, whose ids never
/// come back, so nothing reads there again.
final class Tip {
    let term: UInt64
    private var younger = TipTable()
    /// The older generations, youngest first.
    private var frozen: [TipTable] = []
    private var youngerPosition: TipPosition = 0
    /// The last proposal of each older one.
    private var frozenPositions: [TipPosition] = []

    init(term: UInt64) {
        self.term = term
    }

    var isEmpty: Bool { younger.isEmpty && frozen.isEmpty }

    /// The generations as they are now.
    var layers: Layers { Layers(youngest: younger, frozen: frozen) }

    @inline(__always)
    func lookup(_ key: ArraySlice<UInt8>) -> ArraySlice<UInt8>?? { layers.lookup(key) }

    /// - Parameter position: of the proposal that carries the write.
    func set(_ key: [UInt8], _ value: ArraySlice<UInt8>?, position: TipPosition) {
        younger.set(key, value, position: position)
        youngerPosition = position
    }

    /// Lays a table over all that was written so far.
    func add(_ table: TipTable, position: TipPosition) {
        if !younger.isEmpty { freeze(exchange(&younger, with: TipTable()), youngerPosition) }
        freeze(table, position)
    }

    private func freeze(_ table: TipTable, _ position: TipPosition) {
        frozen.insert(table, at: 0)
        frozenPositions.insert(position, at: 0)
    }

    /// The generations as they are now and will stay, for any thread to read.
    func lend() -> Layers {
        if !younger.isEmpty { freeze(exchange(&younger, with: TipTable()), youngerPosition) }
        for table in frozen { table.sortIn() }
        return Layers(youngest: TipTable(), frozen: frozen)
    }

    /// Forgets generations that the engine has by now.
    func applied(through position: TipPosition) {
        while let oldest = frozenPositions.last, oldest <= position {
            frozen.removeLast()
            frozenPositions.removeLast()
        }
        guard frozen.isEmpty, !younger.isEmpty else { return }
        if youngerPosition > position { freeze(younger, youngerPosition) }
        younger = TipTable()
    }
}
