import CairnBSON
import CairnNetwork
import CairnSecurity
import NIOCore
import NIOPosix
import Synchronization

/// How a client and a node come to believe each other: TLS, a login, or both.
package struct Credentials: Hashable, Sendable {
    enum Login: Hashable {
        case password(PasswordLogin)
        /// MONGODB-X509, with the client's certificate of ``tls``.
        case certificate
    }

    var tls: Connector.TLS?
    var login: Login?

    package static func == (left: Credentials, right: Credentials) -> Bool {
        left.login == right.login && (left.tls == nil) == (right.tls == nil)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(login) }

    fileprivate func logIn(on connection: WireConnection, timeout: TimeAmount) async throws(ClientError) {
        switch login {
        case nil: break
        case .password(let login): try await login.run(on: connection, timeout: timeout)
        case .certificate:
            try await connection.stepOfLogin(
                ["authenticate": 1, "mechanism": "MONGODB-X509"], of: Name("the certificate", in: Name.external),
                within: timeout)
        }
    }
}

/// A user and its password, with the keys that were derived from them: only the first connection pays for those.
final class PasswordLogin: Hashable, Sendable {
    private let user: Name
    private let password: Password
    /// Nil leaves the choice to the node.
    private let mechanism: Mechanism?
    private let keys = Mutex<SaltedKeys?>(nil)

    init(user: Name, password: Password, mechanism: Mechanism?) {
        (self.user, self.password, self.mechanism) = (user, password, mechanism)
    }

    static func == (left: PasswordLogin, right: PasswordLogin) -> Bool {
        left.user == right.user && left.password == right.password && left.mechanism == right.mechanism
    }

    func hash(into hasher: inout Hasher) { hasher.combine(user) }

    /// A node makes a client wait this long at most, when wrong passwords have come from its address.
    private static let patience = TimeAmount.seconds(12)

    /// - Parameter timeout: for the node's first answer.
    /// - Throws: code `server` when the node refuses, `malformedAnswer` when it does not know the password itself.
    func run(on connection: WireConnection, timeout: TimeAmount) async throws(ClientError) {
        func ask(_ command: Document, within timeout: TimeAmount = Self.patience) async throws(ClientError) -> Document
        {
            try await connection.stepOfLogin(command, of: user, within: timeout)
        }
        let impostor = ClientError(.malformedAnswer, "\(connection.address) did not prove that it knows \(user)")
        _ = try await ask(["ping": 1], within: timeout)
        var mechanism = self.mechanism ?? keys.withLock { $0?.mechanism }
        if mechanism == nil {
            let hello = try await ask(["hello": 1, "saslSupportedMechs": .text("\(user.database).\(user.name)")])
            mechanism = hello["saslSupportedMechs"] == [.text(Mechanism.scramSHA1.rawValue)] ? .scramSHA1 : nil
        }
        let chosen = mechanism ?? .scramSHA256
        let nonce = (0..<24).map { _ in UInt8.random(in: 0...255) }
        let client = SCRAMClient(user: user.name, nonce: Base64.encode(nonce[...]))
        let first = try await ask([
            "saslStart": 1, "mechanism": .text(chosen.rawValue), "payload": .binary(Binary(client.first)),
            "options": ["skipEmptyExchange": true],
        ])
        guard let challenge = first["payload"]?.asBinary.flatMap({ client.challenge($0.data) }) else { throw impostor }
        let (proof, expected) = client.prove(challenge, with: try await keys(for: challenge, chosen))
        let last = try await ask([
            "saslContinue": 1, "conversationId": first["conversationId"] ?? 1, "payload": .binary(Binary(proof)),
        ])
        guard last["payload"]?.asBinary?.data == expected[...], last["done"]?.isTruthy == true else { throw impostor }
    }

    private func keys(for challenge: SCRAMClient.Challenge, _ mechanism: Mechanism) async throws(ClientError)
        -> SaltedKeys
    {
        if let known = keys.withLock({ $0 }), known.mechanism == mechanism, known.salt == challenge.salt,
            known.iterations == challenge.iterations
        {
            return known
        }
        do {
            // Not on the event loop, which has other connections.
            let made = try await NIOThreadPool.singleton.runIfActive { [password, user] in
                try SaltedKeys(
                    password, of: user.name, mechanism, salt: challenge.salt, iterations: challenge.iterations)
            }
            keys.withLock { $0 = made }
            return made
        } catch {
            throw ClientError(error is QueryError ? .badAddress : .closed, "\(user) cannot log in: \(error)")
        }
    }
}

extension WireConnection {
    @discardableResult
    fileprivate func stepOfLogin(_ command: Document, of user: Name, within timeout: TimeAmount)
        async throws(ClientError) -> Document
    {
        let reply: Document
        do throws(ConnectionError) {
            reply = try await call(command.appending("$db", .string(user.database)), timeout: timeout)
        } catch {
            throw ClientError(.unreachable, "\(error)")
        }
        guard let refusal = ClientError.inside(reply) else { return reply }
        throw ClientError(
            refusal.serverCode == ErrorCode.authenticationFailed.rawValue ? .server : .unreachable,
            "\(user) cannot log in at \(address): \(refusal.message)", serverCode: refusal.serverCode)
    }

    /// Connects, and logs in where there is a user.
    package static func open(
        host: String, port: Int, as credentials: Credentials?, on eventLoop: any EventLoop,
        timeout: TimeAmount = .seconds(2), endsWhenSilent: Bool = false
    ) async throws(ClientError) -> WireConnection {
        let connection: WireConnection
        do throws(ConnectionError) {
            connection = try await connect(
                host: host, port: port, on: eventLoop,
                by: Connector(timeout: timeout, tls: credentials?.tls),
                endsWhenSilent: endsWhenSilent)
        } catch {
            throw ClientError(.unreachable, "\(error)")
        }
        do throws(ClientError) { try await credentials?.logIn(on: connection, timeout: timeout) } catch {
            await connection.close()
            throw error
        }
        return connection
    }
}
