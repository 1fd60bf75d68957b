import CairnFiles
import CairnReplica
import CairnSharding
import Logging
import NIOCore

// Whatever held the loop for long is named in the log: everybody else waited for it.
extension NodeLoop {
    /// Has the loop's turns end when they do, and reports long ones.
    func observeTurns(with observer: LoopTurns.Observer) {
        FileReaper.relieveThisThread()
        observer.observe(clock.turns, of: eventLoop)
        clock.turns.longNanoseconds = UInt64(shared.configuration.longTurnMilliseconds) * 1_000_000
        clock.turns.onLongTurn = { [unowned self] held, worked in
            assumeIsolated { $0.report(longTurn: held, worked: worked) }
        }
    }

    /// - Parameter worked: for how long the loop's thread had the processor. Where it had not, others had it, the disk
    ///   was waited for, or the process was stopped: then nothing was too long, but something stood still.
    private func report(longTurn held: UInt64, worked: UInt64) {
        var metadata: Logger.Metadata = ["milliseconds": "\(held / 1_000_000)", "worked": "\(worked / 1_000_000)"]
        if let longest = clock.longest {
            metadata["longest"] = "\(longest.nanoseconds / 1_000_000)"
            metadata["work"] = "\(longest.what)"
        }
        metadata["commands"] = "\(commandsUnderWay)"
        if worked > clock.turns.longNanoseconds {
            shared.logger.warning("the event loop was held", metadata: metadata)
        } else {
            shared.logger.notice("the event loop stood still", metadata: metadata)
        }
    }

    /// Names, collections and shapes of what clients have waited for longest. Drivers always wait for a `hello`.
    private var commandsUnderWay: String {
        let operations = sessions.connections.values.compactMap(\.current).filter {
            $0.request.command?.isRouted == true
        }
        return operations.sorted { $0.startedAt < $1.startedAt }.prefix(3).map(\.request).map { request in
            let collection = request.body.first?.value.stringValue
            return "\(request.name) \(request.database)\(collection.map { ".\($0)" } ?? "") "
                + RequestShape.text(of: request.body)
        }.joined(separator: ", ")
    }
}
