import CairnFiles
import CairnReplica
import CairnRouter
import CairnScheduling
import Logging
import NIOCore

// Whatever held the loop for long is named in the log: everybody else waited for it.
extension NodeLoop {
    /// Tells the loop's scheduler when iterations end, and logs long ones.
    func observeIterations(with observer: LoopScheduler.Observer) {
        FileReaper.relieveThisThread()
        observer.observe(clock.scheduler)
        clock.scheduler.monitor.thresholdNanoseconds = UInt64(shared.configuration.longTurnMilliseconds) * 1_000_000
        clock.scheduler.monitor.onLongIteration = { [unowned self] iteration in assumeIsolated { $0.report(iteration) }
        }
    }

    /// A loop that did not have a processor for most of the iteration was not held by its own work: other threads had
    /// the processors, it waited for the disk, or the process was stopped.
    private func report(_ iteration: IterationMonitor.LongIteration) {
        var metadata: Logger.Metadata = [
            "milliseconds": "\(iteration.heldNanoseconds / 1_000_000)",
            "worked": "\(iteration.workedNanoseconds / 1_000_000)",
        ]
        if let longest = iteration.longest {
            metadata["longest"] = "\(longest.nanoseconds / 1_000_000)"
            metadata["work"] = "\(longest.name)"
        }
        metadata["commands"] = "\(commandsUnderWay)"
        if iteration.workedNanoseconds > clock.scheduler.monitor.thresholdNanoseconds {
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
