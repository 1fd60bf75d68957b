import CairnBSON
import CairnRouter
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
        var retry = RetryState(timeout: timeout, backoff: .exponential(upTo: .milliseconds(500)))
        while true {
            let attempt = TransactionAttempt(isolation, core.sessions)
            defer { core.sessions.giveBack(attempt.session) }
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
                try await attempt.commit(by: self, timeout: retry.timeLeft)
                return result
            } catch let error as ClientError where error.isTransient {
                guard await retry.backOff() else { throw error }
                try Task.checkCancellation()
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

/// Speaks for one transaction as a driver does. All its commands go to one node's router.
final class TransactionAttempt: Sendable {
    let session: SessionPool.Session
    private let sessions: SessionPool
    private let isolation: Transaction.Isolation
    /// The node is chosen with the first command. The token lets another find out what has become of it.
    private let state = Mutex<(node: String?, token: Value?)>((nil, nil))

    init(_ isolation: Transaction.Isolation, _ sessions: SessionPool) {
        (self.session, self.isolation, self.sessions) = (sessions.take(), isolation, sessions)
    }

    private func stamped(_ command: Document, isFirst: Bool = false) -> Document {
        var builder = DocumentBuilder(command, extraCapacity: 192)
        builder.appendDocument("lsid") { $0.append("id", .binary(session.id)) }
        builder.append("txnNumber", session.number)
        builder.append("autocommit", false)
        guard isFirst else { return builder.finish() }
        builder.append("startTransaction", true)
        let level = isolation == .serializable ? "linearizable" : "snapshot"
        builder.appendDocument("readConcern") { $0.append("level", level) }
        builder.appendDocument("$clusterTime") { $0.append("clusterTime", .timestamp(sessions.clusterTime)) }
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
        if case .timestamp(let time)? = reply["operationTime"] { sessions.note(operationTime: time) }
        if let token = reply["recoveryToken"] { state.withLock { $0.token = token.compacted() } }
        if let error = ClientError.inside(reply) { throw error }
        return reply
    }

    /// Asks until some node knows the outcome.
    func commit(by client: CairnClient, timeout: Duration) async throws(ClientError) {
        guard case (var node?, let token) = state.withLock({ $0 }) else { return }
        let body = stamped(["commitTransaction": 1, "recoveryToken": token ?? .null])
        var retry = RetryState(timeout: timeout, backoff: .failover)
        while true {
            do throws(ClientError) {
                _ = try await send(body, to: node, timeout: nil, by: client)
                return
            } catch {
                let code = error.serverCode.map { ErrorCode($0) }
                guard !error.isTransient, code.map({ QueryError.isTransient($0, isEnd: false) }) ?? true else {
                    throw error
                }
                guard error.code != .closed, await retry.backOff(),
                    let next = try? await client.nodeAddresses().randomElement()
                else { throw error.labelled("UnknownTransactionCommitResult") }
                node = next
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
