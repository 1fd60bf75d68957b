import CairnBSON
import CairnQuery
import CairnSharding
import Synchronization

/// One try of a transaction. What is done through its databases and collections belongs to it.
///
/// Use it from one task at a time, and not after ``CairnClient/withTransaction(isolation:timeout:_:)`` has returned.
public struct Transaction: Sendable {
    /// What other transactions may do meanwhile.
    public enum Isolation: Sendable {
        /// It sees one moment, and no other writes a document that it writes.
        case snapshot
        /// Also, no other changes what it has read before it commits.
        case serializable
    }

    fileprivate let client: CairnClient

    public func database(_ name: String) -> ClientDatabase { client.database(name) }

    /// The same collection within this transaction.
    public func collection<Element>(_ other: Collection<Element>) -> Collection<Element> {
        Collection(
            client: client, database: other.database, name: other.name, encode: other.encode, decode: other.decode)
    }
}

extension CairnClient {
    /// Runs `body` in a transaction and commits it.
    ///
    /// After a conflict or a change of leaders `body` runs again, a little later each time, so it should do nothing
    /// that must happen once except through the transaction. When it throws, or the task is cancelled, nothing is kept.
    ///
    /// - Parameter timeout: after which no further try is begun.
    /// - Throws: what `body` throws, or ``ClientError``. Unless that ``ClientError/leavesOutcomeUnknown``, the
    ///   transaction has left nothing.
    public func withTransaction<Result>(
        isolation: Transaction.Isolation = .snapshot, timeout: Duration = .seconds(120),
        _ body: (_ session: Transaction) async throws -> Result
    ) async throws -> Result {
        let deadline = ContinuousClock.now + timeout
        var factor = 1.0
        while true {
            let began = ContinuousClock.now
            let attempt = core.sessions.begin(isolation)
            defer { attempt.sessions.giveBack(attempt) }
            do {
                let result: Result
                do {
                    result = try await body(Transaction(client: within(attempt)))
                    try Task.checkCancellation()
                } catch {
                    // A node that tells of a conflict has aborted it. Otherwise its locks are to be free at once, so
                    // that is asked for in a task which is not cancelled.
                    if (error as? ClientError)?.serverCode != ErrorCode.writeConflict.rawValue {
                        await Task { await attempt.abort(by: self) }.value
                    }
                    throw error
                }
                try await attempt.commit(by: self, until: deadline)
                return result
            } catch let error as ClientError where error.isTransient && ContinuousClock.now < deadline {
                // By the length of the try: the more there are at once, the longer each takes and the more conflict.
                let pause = max(ContinuousClock.now - began, .milliseconds(1)) * factor
                try await Task.sleep(for: min(pause, .milliseconds(500)) * Double.random(in: 0.5...1.5))
                factor = min(factor * 2, 512)
            }
        }
    }
}

extension ClientError {
    /// Whether a transaction has left nothing, and may succeed when it is run again.
    public var isTransient: Bool { hasLabel("TransientTransactionError") }

    /// Whether a transaction may or may not have been committed.
    public var leavesOutcomeUnknown: Bool { hasLabel("UnknownTransactionCommitResult") }

    private func hasLabel(_ label: Value) -> Bool { reply?["errorLabels"]?.asArray?.contains(label) == true }

    fileprivate func labelled(_ label: Value) -> ClientError {
        let reply = (reply ?? Document()).removing("errorLabels").appending("errorLabels", [label])
        return ClientError(code, message, serverCode: serverCode, reply: reply)
    }
}

/// A client's sessions for transactions, and the newest time that nodes have named: each transaction sees those before.
final class TransactionSessions: Sendable {
    private let idle = Mutex<[(id: Binary, number: Int64)]>([])
    let time = Mutex(Timestamp(rawValue: 0))

    func begin(_ isolation: Transaction.Isolation) -> TransactionAttempt {
        let last = idle.withLock { $0.popLast() }
        let id = last?.id ?? Binary((0..<16).map { _ in UInt8.random(in: 0...255) }, subtype: .uuid)
        return TransactionAttempt(id, number: (last?.number ?? 0) + 1, isolation, self)
    }

    func giveBack(_ attempt: TransactionAttempt) { idle.withLock { $0.append((attempt.session, attempt.number)) } }
}

/// Speaks for one transaction as a driver does. All its commands go to one node's router.
final class TransactionAttempt: Sendable {
    let session: Binary
    let number: Int64
    let sessions: TransactionSessions
    private let isolation: Transaction.Isolation
    /// The node is chosen with the first command. The token lets another find out what has become of it.
    private let state = Mutex<(node: String?, token: Value?)>((nil, nil))

    init(
        _ session: Binary, number: Int64, _ isolation: Transaction.Isolation, _ sessions: TransactionSessions
    ) {
        (self.session, self.number, self.isolation, self.sessions) = (session, number, isolation, sessions)
    }

    private func stamped(_ command: Document, isFirst: Bool = false) -> Document {
        var builder = DocumentBuilder(command, extraCapacity: 192)
        builder.appendDocument("lsid") { $0.append("id", .binary(session)) }
        builder.append("txnNumber", number)
        builder.append("autocommit", false)
        guard isFirst else { return builder.finish() }
        builder.append("startTransaction", true)
        let level = isolation == .serializable ? "linearizable" : "snapshot"
        builder.appendDocument("readConcern") { $0.append("level", level) }
        builder.appendDocument("$clusterTime") { $0.append("clusterTime", .timestamp(sessions.time.withLock { $0 })) }
        return builder.finish()
    }

    func run(
        _ command: Document, sequences: [(name: String, documents: [Document])], in database: String,
        timeout: Duration?, by client: CairnClient
    ) async throws(ClientError) -> Document {
        let node: String
        let chosen = state.withLock { $0.node }
        if let chosen {
            node = chosen
        } else {
            node = try await client.node(for: command, in: database)
            state.withLock { $0.node = node }
        }
        let body = stamped(command, isFirst: chosen == nil)
        do throws(ClientError) {
            return try await send(body, sequences: sequences, in: database, to: node, timeout: timeout, by: client)
        } catch {
            throw error.code == .unreachable ? error.labelled("TransientTransactionError") : error
        }
    }

    private func send(
        _ body: Document, sequences: [(name: String, documents: [Document])] = [], in database: String = "admin",
        to node: String, timeout: Duration?, by client: CairnClient
    ) async throws(ClientError) -> Document {
        let reply = try await client.relay(body, sequences: sequences, in: database, to: node, timeout: timeout)
        if case .timestamp(let time)? = reply["operationTime"] {
            // One that is far ahead of a later answer came from a wrong clock.
            sessions.time.withLock { if time.rawValue > $0.rawValue || $0.seconds - time.seconds > 60 { $0 = time } }
        }
        if let token = reply["recoveryToken"] { state.withLock { $0.token = token.compacted() } }
        if let error = ClientError.inside(reply) { throw error }
        return reply
    }

    /// Asks until some node knows the outcome.
    func commit(by client: CairnClient, until deadline: ContinuousClock.Instant) async throws(ClientError) {
        guard case (var node?, let token) = state.withLock({ $0 }) else { return }
        let body = stamped(["commitTransaction": 1, "recoveryToken": token ?? .null])
        while true {
            do throws(ClientError) {
                _ = try await send(body, to: node, timeout: nil, by: client)
                return
            } catch {
                let code = error.serverCode.map { ErrorCode($0) }
                guard !error.isTransient, code.map({ QueryError.isTransient($0, isEnd: false) }) ?? true else {
                    throw error
                }
                guard error.code != .closed, ContinuousClock.now < deadline,
                    let next = try? await client.nodeAddresses().randomElement()
                else { throw error.labelled("UnknownTransactionCommitResult") }
                node = next
                try? await Task.sleep(for: .milliseconds(20))
            }
        }
    }

    func abort(by client: CairnClient) async {
        guard case (let node?, let token) = state.withLock({ $0 }) else { return }
        let body = stamped(["abortTransaction": 1, "recoveryToken": token ?? .null])
        // When its node is gone, another can still tell the groups.
        for node in [node] + ((try? await client.nodeAddresses()) ?? []).filter({ $0 != node }).prefix(2) {
            do throws(ClientError) { _ = try await send(body, to: node, timeout: .seconds(3), by: client) } catch {
                if error.code == .unreachable { continue }
            }
            return
        }
    }
}
