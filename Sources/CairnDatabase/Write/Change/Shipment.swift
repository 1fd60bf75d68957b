import CairnBSON
import CairnFiles
import CairnProtocol

/// The long values that a statement is about to write for one document, or a collection's descriptor.
///
/// Every write of a node waits while a log entry of megabytes is sent and synced. So such values go through the log
/// ahead of their statement, as short *pieces* under keys of the system's space, and others write in between. The
/// statement is then evaluated anew. Its entry has a ``PayloadGap`` for each value and deletes the pieces.
///
/// A shipment promises nothing. If the statement has come to other values by then, it writes them whole.
final class Shipment: Sendable {
    let statement: Int
    let record: [UInt8]
    let values: [Document]

    init(statement: Int, record: [UInt8], values: [Document]) {
        self.statement = statement
        self.record = record
        self.values = values
    }

    /// Checks that the long ones among the values of a change have gone ahead. Nothing of the change is written yet.
    ///
    /// - Returns: those for ``Evaluator/leaveGaps(for:)``; nil where all are to be written whole.
    static func validate(
        _ all: [Document?], record: [UInt8], of statement: Int?, _ write: inout WriteOperation
    ) -> WriteStep<[Document]?> {
        let term = write.term
        guard let statement, write.canOffload, write.takesReservation, write.transaction == nil,
            term.catalog.hasRecordedLevel
        else { return .ready(nil) }
        var values: [Document] = []
        for case let value? in all where value.byteCount >= term.options.shippedBytesMin {
            if !values.contains(where: { isSame($0, value) }) { values.append(value) }
        }
        if let last = write.prepared?.shipment, last.statement == statement, last.record == record {
            // There is no second try: others might change the document each time.
            let isSent = term.shipping?.shipment === last && values.elementsEqual(last.values, by: isSame)
            return .ready(isSent ? values : nil)
        }
        guard values.reduce(0, { $0 + bytesInLog(of: $1) }) >= term.options.shippedBytesMin / 2 else {
            return .ready(nil)
        }
        if term.shipping?.holdsReservation == true { return .needs(.reservation) }
        if !write.hasWritten, let need = write.reserve() { return .needs(need) }
        return .needs(.shipment(Shipment(statement: statement, record: record, values: values)))
    }

    /// About what a value adds to a log entry.
    private static func bytesInLog(of value: Document) -> Int {
        guard value.byteCount >= GroupRequest.largeDocumentBytes else { return value.byteCount }
        return Int(Double(value.byteCount) * Snappy.estimatedShare(of: value.bytes))
    }
}
