import CairnProtocol
import CairnStorage

/// A large log entry, with all that is costly about applying it done.
package struct UnpackedEntry: Sendable {
    let payload: ProposalPayload
    let sorted: SortedBatch?
    /// Those of its writes that the database itself takes notice of.
    let noted: WriteBatch

    /// - Parameter ahead: its batch, if that is sorted already.
    init(_ payload: ProposalPayload, sortsAbove writesMax: Int, ahead: SortedBatch? = nil) {
        var payload = payload
        if payload.touchesCatalog, payload.descriptors.isEmpty {
            // One that does not decode is reported when the entry is applied.
            payload.descriptors = (try? Catalog.descriptors(in: payload.batch)) ?? []
        }
        self.payload = payload
        guard payload.batch.count > writesMax else {
            (sorted, noted) = (nil, payload.batch)
            return
        }
        sorted = ahead ?? SortedBatch(payload.batch, at: payload.version)
        noted = payload.batch.writes { CollectionID($0) == .system }
    }
}
