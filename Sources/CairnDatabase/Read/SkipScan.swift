import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

/// Walks an index from value to value, and gives one entry of each: it costs by the values, not by the documents.
///
/// A *run* is the entries of one range that agree in the index's first fields. The scan offers entries from one end of
/// a run until one is accepted, since a group may hold documents that it does not own.
final class SkipScan {
    /// What makes a run, and which of its entries is wanted.
    struct Runs: Sendable {
        /// For each of those fields, whether it descends.
        let fields: [Bool]
        let choice: Representative.Choice
    }

    /// A few steps cost less than a seek, and end a short run.
    private static let stepsMax = 4

    private let runs: Runs
    private let isDescending: Bool
    private var ranges: ArraySlice<KeyRange>
    private var forward: (cursor: RangeCursor, range: KeyRange)?
    /// From the far end of the run at hand, where its last entry is wanted.
    private var backward: RangeCursor?
    /// What the entries of the run at hand begin with.
    private(set) var prefix: ArraySlice<UInt8> = []
    private var isRunDone = false
    /// Whether the document of the entry on offer is sure to have the run's value.
    private var isConclusive = true

    init(_ runs: Runs, over ranges: [KeyRange], descending: Bool) {
        (self.runs, self.ranges, isDescending) = (runs, ranges[...], descending)
    }

    /// A cursor on the next entry on offer; nil when there is none.
    func next(in view: ReadView) throws -> RangeCursor? {
        if let backward, !isRunDone, try backward.next() { return backward }
        while let (cursor, range) = try advance(in: view) {
            if runs.choice == .anyWithValue, try !passMissing(cursor, view.limit) { continue }
            let key = cursor.key
            guard let end = StoredValue.end(ofValuesIn: key.dropFirst(KeySpace.prefixBytes), descending: runs.fields)
            else { throw DatabaseError(.corruption, "an index entry does not decode") }
            (prefix, isRunDone) = (key[..<end], false)
            switch runs.choice {
            case .first: return cursor
            case .last:
                let lower = ByteOrder.compare(range.lower, prefix) > 0 ? range.lower[...] : prefix
                let upper = successor.lexicographicallyPrecedes(range.upper) ? successor : range.upper
                let cursor = try view.range(lower: lower, upper: upper[...], descending: !isDescending)
                backward = cursor
                if try cursor.next() { return cursor }
            case .anyWithValue:
                isConclusive = EntryValue.form(at: runs.fields.count, in: cursor.value) != .untold || !isNullish
                return cursor
            }
        }
        return nil
    }

    /// Says that the entry on offer stands for its run.
    func accept() { isRunDone = isConclusive }

    func allowDisk() {
        forward?.cursor.allowDisk()
        backward?.allowDisk()
    }

    /// Moves on to an entry of a value: null is also the key of what is missing, and undefined that of an empty array.
    ///
    /// - Returns: false at the end of the range.
    private func passMissing(_ cursor: RangeCursor, _ limit: ReadLimit?) throws -> Bool {
        let place = runs.fields.count
        while true {
            let form = EntryValue.form(at: place, in: cursor.value)
            guard form == .missing || form == .emptyArray else { return true }
            try limit?.count()
            guard try cursor.next() else {
                forward = nil
                return false
            }
        }
    }

    private var successor: [UInt8] { ByteOrder.successor(ofPrefix: prefix) ?? [] }

    /// Whether the run's last field is null or undefined.
    private var isNullish: Bool {
        let values = prefix.dropFirst(KeySpace.prefixBytes)
        guard let start = StoredValue.end(ofValuesIn: values, descending: Array(runs.fields.dropLast())) else {
            return true
        }
        return KeyEncoding.decode(values[start...], descending: runs.fields.last == true)?.value.isNullish ?? false
    }

    /// Moves to the next entry that is not of a run which is done.
    private func advance(in view: ReadView) throws -> (cursor: RangeCursor, range: KeyRange)? {
        let skipsRun = isRunDone || backward != nil
        var steps = 0
        while let (cursor, _) = forward, try cursor.next() {
            guard skipsRun, ByteOrder.hasPrefix(cursor.key, prefix) else { return forward }
            steps += 1
            if steps == Self.stepsMax { try cursor.skip(to: isDescending ? prefix : successor[...]) }
        }
        while let range = isDescending ? ranges.popLast() : ranges.popFirst() {
            let cursor = try view.range(lower: range.lower[...], upper: range.upper[...], descending: isDescending)
            forward = (cursor, range)
            if try cursor.next() { return forward }
            try view.limit?.count()
        }
        forward = nil
        return nil
    }
}
