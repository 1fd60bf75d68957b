import CairnBSON
import CairnBase
import CairnStorage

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
    var holdsReservation = true
    var isRecordFetched = false
}

extension Evaluator {
    /// Gives a shipment the place of the last one. Its pieces are the next slices of its write.
    func begin(_ shipment: Shipment, _ context: EvaluationContext) {
        shipping = ShipmentProgress(
            shipment: shipment, name: clock.next(nowMilliseconds: context.nowMilliseconds),
            unsent: shipment.values.map(\.bytes))
    }

    /// Makes a log entry of the next pieces, one at least.
    ///
    /// - Returns: false when there is nothing to send, so that its statement has to be evaluated.
    func sendPieces(of shipment: Shipment, _ context: EvaluationContext) throws -> Bool {
        guard var progress = shipping, progress.shipment === shipment else { return false }
        defer { shipping = progress }
        progress.holdsReservation = !progress.unsent.isEmpty
        guard progress.holdsReservation else { return false }
        if progress.bytesSent == 0 {
            try discardPieces()
            try putSystem(.hasPieces, [])
        }
        var byteCount = 0
        repeat {
            let piece = progress.unsent[0].prefix(options.pieceBytes)
            let key = SystemKey.piece(progress.name, offset: progress.bytesSent).bytes
            // Past the tip, where nobody looks for it.
            proposals.batch.tail.put(key, piece)
            progress.pieceKeys.append(key)
            progress.bytesSent += UInt32(piece.count)
            progress.unsent[0] = progress.unsent[0].dropFirst(piece.count)
            if progress.unsent[0].isEmpty { progress.unsent.removeFirst() }
            byteCount += piece.count
            // Followers apply so much on their loops.
        } while !progress.unsent.isEmpty && byteCount + options.pieceBytes < options.bytesCopiedAtOnce
        // A gap is filled from what earlier entries have written.
        closeBatch(nowMilliseconds: context.nowMilliseconds)
        return true
    }

    /// The pieces may have pushed the document that is to be changed out of memory, and its statement would read it on
    /// the loop.
    ///
    /// - Returns: once, what a worker has to do to fetch it.
    func fetchOfRecord(for shipment: Shipment) throws -> DocumentWork? {
        guard shipping?.shipment === shipment, shipping?.isRecordFetched == false else { return nil }
        shipping?.isRecordFetched = true
        guard case .needsDisk = try engine.getCached(shipment.record[...]) else { return nil }
        return DocumentWork(\.fetch, of: shipment.statement, on: Document()) { [engine] in
            _ = try engine.get(shipment.record)
        }
    }

    /// Ends the shipment of `values`, which the open batch has been given, or is given before the statement ends.
    func leaveGaps(for values: [Document]) throws {
        guard let progress = shipping.take() else { return }
        var offset: UInt32 = 0
        for value in values {
            proposals.shipped.append(ShippedValue(bytes: value.bytes, shipment: progress.name, offset: offset))
            offset += UInt32(value.byteCount)
        }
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
