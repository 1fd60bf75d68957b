import CairnReplica
import CairnRouter
import CairnScheduling
import Logging
import NIOCore

/// Names in the log whatever has held an event loop for long, since everybody else waited for it.
struct LongIterationLog {
    let thresholdNanoseconds: UInt64
    private let connections: ClientConnections
    private let logger: Logger

    init(_ connections: ClientConnections, _ shared: NodeShared) {
        thresholdNanoseconds = UInt64(shared.configuration.longTurnMilliseconds) * 1_000_000
        (self.connections, logger) = (connections, shared.logger)
    }

    /// A loop that did not have a processor for most of the iteration was not held by its own work: other threads had
    /// the processors, it waited for the disk, or the process was stopped.
    func report(_ iteration: IterationMonitor.LongIteration) {
        var metadata: Logger.Metadata = [
            "milliseconds": "\(iteration.heldNanoseconds / 1_000_000)",
            "worked": "\(iteration.workedNanoseconds / 1_000_000)",
        ]
        if let longest = iteration.longest {
            metadata["longest"] = "\(longest.nanoseconds / 1_000_000)"
            metadata["work"] = "\(longest.name)"
        }
        metadata["commands"] = "\(commandsUnderWay)"
        if iteration.workedNanoseconds > thresholdNanoseconds {
            logger.warning("the event loop was held", metadata: metadata)
        } else {
            logger.notice("the event loop stood still", metadata: metadata)
        }
    }

    /// Names, collections and shapes of what clients have waited for longest. Drivers always wait for a `hello`.
    private var commandsUnderWay: String {
        let operations = connections.all.compactMap(\.current).filter { $0.request.command?.isRouted == true }
        return operations.sorted { $0.startedAt < $1.startedAt }.prefix(3).map(\.request).map { request in
            let collection = request.body.first?.value.stringValue
            return "\(request.name) \(request.database)\(collection.map { ".\($0)" } ?? "") "
                + RequestShape.text(of: request.body)
        }.joined(separator: ", ")
    }
}
