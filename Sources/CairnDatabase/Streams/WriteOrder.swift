import CairnBSON
import CairnBase
import CairnProtocol

/// In which order the statements of ordered requests have written documents that nobody records, in the open batch.
///
/// All writes of a log entry have one version, so the tablet's history gives them by their keys to a stream that begins
/// before its recording. Where that is not their order, the entry says so under ``SystemKey/writeOrder``:
/// `version u64 LE ‖ hash of a record's key u64 LE …`. The next such entry overwrites it, so it is kept just as
/// long as the history that it belongs to.
struct WriteOrder {
    private var hashes: [UInt64] = []
    private var last: ArraySlice<UInt8> = []
    private var isByKey = true

    mutating func note(_ key: [UInt8]) {
        hashes.append(XXH64.hash(key))
        guard isByKey else { return }
        // A position has only the beginning of a key.
        let sorted = key.prefix(KeySpace.order(ofRecord: key[...]).startIndex + ChangePosition.orderedIDBytes)
        isByKey = ByteOrder.compare(last, sorted) < 0
        last = sorted
    }

    /// Ends the batch.
    ///
    /// - Returns: what its entry has to say; nil for nothing.
    mutating func take(at version: Version) -> [UInt8]? {
        guard !hashes.isEmpty else { return nil }
        defer { (hashes, last, isByKey) = ([], [], true) }
        guard !isByKey else { return nil }
        var writer = ByteWriter(reserving: 8 + 8 * hashes.count)
        writer.append(version.rawValue)
        for hash in hashes { writer.append(hash) }
        return writer.bytes
    }

    /// Four bytes that sort as the last writes of the records were made. Those of other requests come first.
    ///
    /// - Parameter stored: what the tablet has at that version.
    /// - Returns: nothing when the version has the order of its keys.
    static func place(of key: ArraySlice<UInt8>, at version: Version, in stored: ArraySlice<UInt8>?) -> [UInt8] {
        guard let stored, SystemKey.number(stored.prefix(8)) == version.rawValue else { return [] }
        let hash = SystemKey.bytes(XXH64.hash(key))
        let found = stride(from: stored.endIndex - 8, to: stored.startIndex, by: -8).first {
            stored[$0] == hash[0] && stored[$0..<$0 + 8].elementsEqual(hash)
        }
        let place = found.map { ($0 - stored.startIndex) / 8 } ?? 0
        return [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: place >> $0) }
    }
}
