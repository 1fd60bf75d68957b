import CairnBSON
import Logging
import NIOPosix
import Synchronization
import SystemPackage
import UnixSignals

/// A node's audit log: one line of JSON for each event, numbered in the order in which they are written.
///
/// One thread writes, and each caller waits for its line. A connection has one command at a time, so no more lines wait
/// than there are connections. A line that cannot be written is lost and the command goes on; the gap shows in the
/// numbers, in the node's log and in `/metrics`.
final class AuditLog: Sendable {
    let lostCount = Atomic(0)

    private struct State {
        var file: FileDescriptor?
        var number: Int64 = 0
        /// Whether the last write has failed, perhaps in the middle of its line.
        var isFailing = false
    }

    private let configuration: AuditConfiguration
    private let path: String
    private let node: Int64
    private let logger: Logger
    private let state = Mutex(State())
    private let writer = NIOThreadPool(numberOfThreads: 1)

    /// Nil when the configuration wants none.
    init?(_ configuration: AuditConfiguration, node: UInt64, logger: Logger) {
        guard let path = configuration.path else { return nil }
        (self.configuration, self.path, self.node, self.logger) = (configuration, path, Int64(node), logger)
    }

    /// - Throws: when the file cannot be opened. A node does not start without the log that it was told to keep.
    func open() throws(ConfigurationError) {
        do { try reopenHere() } catch {
            throw ConfigurationError(
                key: "audit.path", problem: "\(path) cannot be written (\(error))",
                fix: "make its folder, and check its permissions")
        }
        writer.start()
    }

    /// Begins a new file on each SIGHUP, until the task is cancelled.
    func followHangUps() async {
        for await _ in await UnixSignalsSequence(trapping: .sighup) { await reopen() }
    }

    /// Opens the path anew, after somebody has moved the file away. If that fails, the old file is written on.
    func reopen() async {
        do { try await writer.runIfActive { try self.reopenHere() } } catch {
            logger.error("the audit log cannot be opened anew", metadata: ["path": "\(path)", "reason": "\(error)"])
        }
    }

    /// Returns once the event is written, so that no client hears of something that the log lacks.
    func add(_ event: AuditEvent) async {
        guard configuration.wants(event) else { return }
        // Not `runIfActive`, which would drop the line of a client that has left.
        await withCheckedContinuation { (written: CheckedContinuation<Void, Never>) in
            writer.submit { _ in
                self.write(event)
                written.resume()
            }
        }
    }

    func close() async { try? await writer.shutdownGracefully() }

    private func reopenHere() throws {
        guard path != "-" else { return state.withLock { $0.file = .standardOutput } }
        let file = try FileDescriptor.open(
            FilePath(path), .writeOnly, options: [.append, .create, .closeOnExec], permissions: .ownerReadWrite)
        try? state.withLock { exchange(&$0.file, with: file) }?.close()
    }

    private func write(_ event: AuditEvent) {
        state.withLock { state in
            state.number += 1
            let record: Document = [
                "time": .date(milliseconds: LoopClock.wallMilliseconds), "node": .int64(node),
                "number": .int64(state.number), "kind": .text(event.kind.rawValue), "action": .text(event.action),
                "user": event.user.map { .document($0.document(.user)) } ?? .null, "client": .text(event.client),
                "ns": .text(event.namespace), "details": .document(event.details), "result": .int32(event.result),
            ]
            do {
                try state.file?.writeAll("\(state.isFailing ? "\n" : "")\(record)\n".utf8)
                state.isFailing = false
            } catch {
                lostCount.wrappingAdd(1, ordering: .relaxed)
                guard !exchange(&state.isFailing, with: true) else { return }
                logger.error("the audit log cannot be written, events are lost", metadata: ["reason": "\(error)"])
            }
        }
    }
}
