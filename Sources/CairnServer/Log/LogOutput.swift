import Dispatch
import Synchronization

/// Writes the lines of the log on a thread of its own, in their order.
///
/// Whoever reads standard error may stop: a log collector that hangs, a paused terminal, a disk that stands still. A
/// loop that wrote there itself would stop too, and with it the node's heartbeats.
final class LogOutput: Sendable {
    /// A line that finds so many bytes waiting is lost.
    private let waitingBytesMax: Int
    private let sink: @Sendable (String) throws -> Void
    private let onLoss: @Sendable (Int) -> Void
    private let queue = DispatchQueue(label: "cairn.log")
    private let waitingBytes = Atomic(0)
    private let lost = Atomic(0)
    private let lostAndTold = Atomic(0)
    /// From when on a caller waits for its line again.
    private let patientFrom = Atomic<UInt64>(0)

    /// A caller waits so long at most. So, as a rule, a line is out before what follows from it: an answer, or a crash.
    private static let patience = DispatchTimeInterval.milliseconds(5)
    /// Callers wait for one such part of the time at most.
    private static let partsOfTime: UInt64 = 20

    /// - Parameters:
    ///   - sink: writes a line, however long that takes.
    ///   - onLoss: hears how many lines were lost, once the sink has caught up.
    init(
        waitingBytesMax: Int = 4 << 20, sink: @escaping @Sendable (String) throws -> Void,
        onLoss: @escaping @Sendable (Int) -> Void
    ) {
        (self.waitingBytesMax, self.sink, self.onLoss) = (waitingBytesMax, sink, onLoss)
    }

    /// Lines that found no room, or that the sink refused.
    var lostCount: Int { lost.load(ordering: .relaxed) }

    func write(_ line: String) {
        let byteCount = line.utf8.count
        guard waitingBytes.add(byteCount, ordering: .relaxed).oldValue < waitingBytesMax else {
            waitingBytes.subtract(byteCount, ordering: .relaxed)
            lost.add(1, ordering: .relaxed)
            return
        }
        let isOut = DispatchSemaphore(value: 0)
        queue.async { [self] in
            let isWritten = (try? sink(line)) != nil
            if !isWritten { lost.add(1, ordering: .relaxed) }
            let left = waitingBytes.subtract(byteCount, ordering: .relaxed).newValue
            if isWritten, left == 0 { tellOfLoss() }
            isOut.signal()
        }
        let began = DispatchTime.now()
        guard began.uptimeNanoseconds >= patientFrom.load(ordering: .relaxed) else { return }
        _ = isOut.wait(timeout: began + Self.patience)
        // A process that was stopped meanwhile has not waited for the log.
        let ended = min(DispatchTime.now(), began + Self.patience)
        let waited = ended.uptimeNanoseconds - began.uptimeNanoseconds
        patientFrom.store(began.uptimeNanoseconds + Self.partsOfTime * waited, ordering: .relaxed)
    }

    /// Waits until the lines so far are written.
    ///
    /// - Returns: false when they are not by the deadline.
    @discardableResult
    func drain(until deadline: DispatchTime) -> Bool {
        let isOut = DispatchSemaphore(value: 0)
        queue.async { isOut.signal() }
        return isOut.wait(timeout: deadline) == .success
    }

    private func tellOfLoss() {
        let count = lostCount
        let untold = count - lostAndTold.exchange(count, ordering: .relaxed)
        if untold > 0 { onLoss(untold) }
    }
}
