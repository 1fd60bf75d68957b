import CairnBSON
import CairnQuery

/// A filter as a scan of records asks it. A class, so that to come back to it after a match counts one reference.
final class ScanFilter {
    private let filter: Filter
    private let prefilter: Prefilter
    private let hasPrefilter: Bool

    init(_ filter: Filter) {
        self.filter = filter
        prefilter = Prefilter(of: filter)
        hasPrefilter = !prefilter.isEmpty
    }

    /// The document where the cursor stands, if it matches.
    @inline(__always)
    func match(at cursor: RangeCursor) throws -> Document? {
        if hasPrefilter, let matches = cursor.withValue({ prefilter.verdict(on: $0) }) {
            return matches ? Document(trusted: cursor.value) : nil
        }
        let document = Document(trusted: cursor.value)
        guard try filter.matches(document) else { return nil }
        return document
    }
}
