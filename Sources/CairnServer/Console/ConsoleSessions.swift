import CairnBSON
import CairnFiles
import CairnScheduling
import CairnSecurity
import NIOCore
import OrderedCollections
import Synchronization

/// The logins at one node's console. They end with the process, with their user, and after an hour without a request.
final class ConsoleSessions: Sendable {
    private static let idleNanoseconds: UInt64 = 3_600_000_000_000
    private static let countMax = 1_000
    /// A password takes milliseconds of a core, and strangers may send as many as they like.
    private static let checksAtOnce = 2

    /// By the digests of their tokens, so that the time of a lookup tells nothing of one. The longest idle is first.
    private let sessions = Mutex<OrderedDictionary<[UInt8], (account: Account, usedAt: UInt64)>>([:])
    private let checkCount = Atomic(0)
    private let users: NodeUsers

    init(_ users: NodeUsers) { self.users = users }

    private static func key(_ token: String) -> [UInt8] { Mechanism.scramSHA256.hash(Array(token.utf8)) }

    /// The user of a token, with the rights that it has now.
    func account(of token: String) -> Account? {
        let (key, now) = (Self.key(token), monotonicNanoseconds())
        return sessions.withLock { sessions in
            guard let (former, usedAt) = sessions.removeValue(forKey: key), now < usedAt + Self.idleNanoseconds,
                let account = users.account(of: former.name), account.isSameUser(as: former)
            else { return nil }
            sessions[key] = (account, now)
            return account
        }
    }

    func end(_ token: String) { sessions.withLock { $0[Self.key(token)] = nil } }

    /// - Returns: the token of a new session.
    /// - Throws: what to tell the person.
    func logIn(_ name: Name, password: String, as viewer: Viewer) async throws(QueryError) -> String {
        let channel = viewer.channel
        let key = LoginThrottle.Key(name, from: channel.clientAddress)
        defer { checkCount.subtract(1, ordering: .relaxed) }
        let isCrowded = checkCount.add(1, ordering: .relaxed).newValue > Self.checksAtOnce
        guard !isCrowded, users.throttle.withLock({ $0.pause(for: key, now: monotonicNanoseconds()) }) == 0 else {
            throw QueryError(.authenticationFailed, "There were too many tries. Wait a few seconds.")
        }
        await viewer.loops[0].perform { _ = await $0.dispatcher.users.refresh() }
        let (directory, iterations) = (users.directory, viewer.shared.configuration.passwordIterations)
        let holds = await WorkerPools.offload { Self.proves(password, of: name, in: directory, iterations: iterations) }
        let account = users.account(of: name).flatMap {
            holds && $0.mayLogIn(from: channel.clientAddress, at: channel.serverAddress) ? $0 : nil
        }
        let code = account == nil ? ErrorCode.authenticationFailed.rawValue : 0
        await viewer.shared.audit?.add(
            AuditEvent(
                kind: .login, action: "login", user: name, client: viewer.address, namespace: name.database.string,
                result: code))
        guard let account else {
            users.throttle.withLock { $0.noteFailure(of: key, now: monotonicNanoseconds()) }
            throw QueryError(.authenticationFailed, "That user and password do not go together.")
        }
        users.throttle.withLock { $0.noteSuccess(of: key) }
        let token = InspectionText.hexadecimal(randomBytes(32))
        sessions.withLock { sessions in
            if sessions.count >= Self.countMax { sessions.removeFirst() }
            sessions[Self.key(token)] = (account, monotonicNanoseconds())
        }
        return token
    }

    /// Plays both sides of SCRAM, so that a user that does not exist costs what a wrong password does.
    private static func proves(_ text: String, of name: Name, in directory: Directory, iterations: Int) -> Bool {
        let credentials = directory.users[name]?.credentials
        let mechanism: Mechanism =
            credentials?[.scramSHA256] == nil && credentials?[.scramSHA1] != nil ? .scramSHA1 : .scramSHA256
        let client = SCRAMClient(user: name.name, nonce: "console")
        guard let password = try? Password(text),
            let server = SCRAMServer(
                client.first[...], mechanism, database: name.database, in: directory, iterations: iterations,
                random: randomBytes(24)),
            let challenge = client.challenge(server.challenge[...]),
            let keys = try? SaltedKeys(
                password, of: name.name, mechanism, salt: challenge.salt, iterations: challenge.iterations)
        else { return false }
        return server.verify(client.prove(challenge, with: keys).message[...], in: directory) != nil
    }
}
