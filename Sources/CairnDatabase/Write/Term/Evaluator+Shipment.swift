import CairnBSON
import CairnFiles
import CairnStorage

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
}

/// How far the one shipment of a group has come.
struct ShipmentProgress {
    let shipment: Shipment
    /// Tells its pieces from those of all others.
    let name: Version
    /// What has not gone yet.
    var unsent: [ArraySlice<UInt8>]
    var bytesSent: UInt32 = 0
    var pieceKeys: [[UInt8]] = []
    /// Until its statement is evaluated again, no other large write goes on.
    var holdsRoom = true
    var isRecordFetched = false
}

extension Evaluator {
    /// Sees to it that the long ones among the values of a change have gone ahead. Nothing of it is written yet.
    ///
    /// - Returns: those for ``leaveGaps(for:)``; nil where all are to be written whole.
    /// - Throws: ``Unprepared`` with the shipment that has to go first; ``NoRoomYet``.
    func requireShipped(_ all: [Document?], record: [UInt8], of statement: Int?) throws -> [Document]? {
        guard let statement, isBounded, mayWaitForRoom, transaction == nil, catalog.hasRecordedLevel else {
            return nil
        }
        var values: [Document] = []
        for case let value? in all where value.byteCount >= options.shippedBytesMin {
            if !values.contains(where: { isSame($0, value) }) { values.append(value) }
        }
        if let last = prepared?.shipment, last.statement == statement, last.record == record {
            // There is no second try: others might change the document each time.
            return shipping?.shipment === last && values.elementsEqual(last.values, by: isSame) ? values : nil
        }
        guard share?.mayShip != false, values.reduce(0, { $0 + Self.bytesInLog(of: $1) }) >= options.shippedBytesMin / 2
        else { return nil }
        if shipping?.holdsRoom == true { throw NoRoomYet() }
        if !holdsRoom, !hasWritten { try requireRoom() }
        throw Unprepared(
            statement: statement, after: nil, shipment: Shipment(statement: statement, record: record, values: values))
    }

    /// About what a value adds to a log entry.
    private static func bytesInLog(of value: Document) -> Int {
        guard value.byteCount >= WriteShare.largeDocumentBytes else { return value.byteCount }
        return Int(Double(value.byteCount) * Snappy.estimatedShare(of: value.bytes))
    }

    /// Gives a shipment the place of the last one. Its pieces are the next shares of its write.
    func begin(
        _ shipment: Shipment, for need: Unprepared, _ prepared: PreparedWrite?, _ context: EvaluationContext
    ) -> Evaluation {
        shipping = ShipmentProgress(
            shipment: shipment, name: clock.next(nowMilliseconds: context.nowMilliseconds),
            unsent: shipment.values.map(\.bytes))
        var known = prepared ?? PreparedWrite()
        known.keepWork(of: need)
        known.shipment = shipment
        (known.hasReaders, known.holdsRoom, known.waitsForRoom) = (true, true, false)
        return Evaluation(.unfinished(known))
    }

    /// Makes a log entry of the next pieces, one at least.
    ///
    /// - Returns: false when there is nothing to send, so that its statement has to be evaluated.
    func sendPieces(of shipment: Shipment, _ context: EvaluationContext, share: WriteShare?) throws -> Bool {
        guard var progress = shipping, progress.shipment === shipment else { return false }
        defer { shipping = progress }
        progress.holdsRoom = !progress.unsent.isEmpty
        guard progress.holdsRoom else { return false }
        bytesWritten = 0
        if progress.bytesSent == 0 {
            try discardPieces()
            try putSystem(.hasPieces, [])
        }
        // Followers apply so much where they stand.
        let bytesMax = min(share?.bytesMax ?? .max, options.bytesCopiedAtOnce)
        repeat {
            let piece = progress.unsent[0].prefix(options.pieceBytes)
            let key = SystemKey.piece(progress.name, offset: progress.bytesSent).bytes
            // Past the tip, where nobody looks for it.
            proposals.batch.tail.put(key, piece)
            progress.pieceKeys.append(key)
            progress.bytesSent += UInt32(piece.count)
            progress.unsent[0] = progress.unsent[0].dropFirst(piece.count)
            if progress.unsent[0].isEmpty { progress.unsent.removeFirst() }
            bytesWritten += piece.count
        } while !progress.unsent.isEmpty && bytesWritten + options.pieceBytes < bytesMax
        // A gap is filled from what earlier entries have written.
        closeBatch(nowMilliseconds: context.nowMilliseconds)
        return true
    }

    /// The pieces may have pushed the document that is to be changed out of memory, and its statement would read it
    /// where it stands.
    ///
    /// - Throws: ``Unprepared``, once, when another thread has to fetch it.
    func requireFetchedRecord(of shipment: Shipment) throws {
        guard shipping?.shipment === shipment, shipping?.isRecordFetched == false else { return }
        shipping?.isRecordFetched = true
        guard case .needsDisk = try engine.getCached(shipment.record[...]) else { return }
        holdsRoom = true
        let work = DocumentWork(kind: .fetch, input: Document()) { [engine] in try engine.get(shipment.record) != nil }
        throw Unprepared(statement: shipment.statement, after: nil, work: work)
    }

    /// Ends the shipment of `values`, which the open batch has been given, or is given before the statement ends.
    func leaveGaps(for values: [Document]) throws {
        guard let progress = shipping.take() else { return }
        var offset: UInt32 = 0
        for value in values {
            proposals.shipped.append(ShippedValue(bytes: value.bytes, shipment: progress.name, offset: offset))
            offset += UInt32(value.byteCount)
        }
        // Its pieces have had their pauses.
        bytesWritten -= Int(offset)
        for key in progress.pieceKeys { proposals.batch.tail.delete(key) }
        try putSystem(.hasPieces, nil)
    }

    /// Deletes all pieces, if there are any.
    func discardPieces() throws {
        guard catalog.hasPieces else { return }
        deleteRange(from: SystemKey.prefix(.piece), to: SystemKey.prefixEnd(.piece))
        try putSystem(.hasPieces, nil)
    }
}

extension GroupDatabase {
    /// Whether the shares of a write are pieces at present.
    package func isShipping(for write: PreparedWrite?) -> Bool {
        guard let shipment = write?.shipment, let progress = evaluator?.shipping else { return false }
        return progress.shipment === shipment && progress.holdsRoom
    }

    /// To be called for a write that is evaluated no more.
    package func endShipment(of write: PreparedWrite?) {
        if let shipment = write?.shipment, evaluator?.shipping?.shipment === shipment { evaluator?.shipping = nil }
    }

    /// Whether this replica leads, and has pieces of a write that failed, or of a former leader's.
    package var hasOrphanedPieces: Bool { evaluator.map { $0.catalog.hasPieces && $0.shipping == nil } ?? false }

    /// Puts the deletion of those into the open proposal.
    package func discardOrphanedPieces() {
        // Only a value that does not decode could fail.
        if hasOrphanedPieces { try? evaluator?.discardPieces() }
    }
}
