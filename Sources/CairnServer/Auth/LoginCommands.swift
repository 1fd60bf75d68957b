import CairnQuery
import CairnBSON
import CairnRouter
import CairnSecurity

/// Logging in and out, as the drivers' specification of authentication has it.
enum LoginCommands {
    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [
                        DeclaredField("saslStart"), DeclaredField("mechanism", .string), DeclaredField("payload"),
                        DeclaredField("autoAuthorize"), DeclaredField("options", .object),
                    ],
                    help: "begins to log in", effect: .reads, access: .anyone, traits: [.stable, .secret, .unprofiled])
            ) { invocation, node in
                try await start(invocation.body, in: BSONString(invocation.database), invocation.connection, node)
                    .appending("ok", 1.0)
            },
            .local(
                CommandSpecification(
                    [
                        DeclaredField("saslContinue"), DeclaredField("conversationId", .number),
                        DeclaredField("payload"),
                        DeclaredField("mechanism", .string),
                    ],
                    help: "goes on logging in", effect: .reads, access: .anyone,
                    traits: [.stable, .secret, .unprofiled]), proceed),
            .local(
                CommandSpecification(
                    [
                        DeclaredField("authenticate"), DeclaredField("mechanism", .string),
                        DeclaredField("user", .string),
                    ],
                    help: "logs in with the certificate of the connection", effect: .reads, access: .anyone,
                    traits: [.stable, .unprofiled])
            ) { invocation, node in
                try await logIn(byCertificate: invocation.body, invocation.connection, node).appending("ok", 1.0)
            },
            .local(
                CommandSpecification([DeclaredField("logout")], help: "logs out", effect: .reads, access: .anyone)
            ) { invocation, node in
                let user = exchange(&invocation.connection.login, with: Login()).account?.name
                if let user { await node.shared.audit?.add(AuditEvent("logout", by: user, on: invocation.connection)) }
                return ["ok": 1.0]
            },
            .local(
                CommandSpecification(
                    [DeclaredField("connectionStatus"), DeclaredField("showPrivileges", .flag)],
                    help: "who is logged in on this connection", effect: .reads, access: .anyone,
                    traits: [.transactional])
            ) { invocation, _ in
                let account = invocation.connection.login.account
                var information: Document = [
                    "authenticatedUsers": (account.map { [$0.name] } ?? []).value(.user),
                    "authenticatedUserRoles": (account?.roles ?? []).value(.role),
                ]
                if invocation.body["showPrivileges"]?.isTruthy == true {
                    information.append("authenticatedUserPrivileges", (account?.rights.privileges ?? []).value)
                }
                return ["authInfo": .document(information), "ok": 1.0]
            },
        ]
    }

    /// A connection has one exchange at a time, so they all have this number.
    private static let conversation: Int32 = 1
    /// How long a proof waits for its turn behind wrong ones.
    private static let throttledNanosecondsMax: UInt64 = 10_000_000_000
    /// It says no more, whatever went wrong.
    private static let failure = QueryError(.authenticationFailed, "Authentication failed.")

    private static let unknownMechanism = QueryError(
        .mechanismUnavailable, "the mechanisms of this node are SCRAM-SHA-256, SCRAM-SHA-1 and MONGODB-X509")

    /// What `hello` adds for a driver that is about to log in.
    static func greet(_ invocation: Invocation, _ node: isolated NodeLoop) async -> Document {
        var fields = Document()
        // A failure is left out: the driver then begins anew with `saslStart`, and hears of it there.
        if let speculative = invocation.body["speculativeAuthenticate"]?.asDocument,
            let reply = try? await speculate(speculative, invocation.connection, node)
        {
            fields.append("speculativeAuthenticate", .document(reply))
        }
        guard let (database, name) = Demand.split(invocation.body["saslSupportedMechs"]) else { return fields }
        if fields.isEmpty { await node.dispatcher.users.refresh() }
        // A user that does not exist looks like most that do.
        let credentials = node.shared.users.directory.users[Name(name, in: database)]?.credentials
        let mechanisms = Mechanism.allCases.filter { credentials?.keys.contains($0) ?? true }
        // A driver that has guessed wrong goes on with its guess, unless that gets no answer.
        if case .awaitsProof(let server, _)? = invocation.connection.login.exchange,
            !mechanisms.contains(server.mechanism)
        {
            fields = Document()
        }
        return fields.appending("saslSupportedMechs", .array(BSONArray(mechanisms.map { .text($0.rawValue) })))
    }

    private static func speculate(
        _ body: Document, _ connection: ClientConnection, _ node: isolated NodeLoop
    ) async throws(QueryError) -> Document {
        guard body["authenticate"] == nil else { return try await logIn(byCertificate: body, connection, node) }
        return try await start(body, in: body["db"]?.asString ?? "admin", connection, node)
    }

    /// MONGODB-X509: the subject of the certificate that TLS has verified is a user of `$external`.
    private static func logIn(
        byCertificate body: Document, _ connection: ClientConnection, _ node: isolated NodeLoop
    ) async throws(QueryError) -> Document {
        guard body["mechanism"] == "MONGODB-X509" else { throw unknownMechanism }
        let channel = connection.channel
        guard let certificate = node.shared.tls.certificate(of: channel) else {
            throw QueryError(.authenticationFailed, "MONGODB-X509 needs TLS, and a certificate of the client's")
        }
        try await prepare(connection, node)
        let name = Name(of: certificate, asked: body["user"]?.asString, in: node.shared.users.directory)
        try requireOneUser(name, on: connection)
        guard body["user"]?.asString ?? name.name == name.name, let account = node.shared.users.account(of: name),
            account.mayLogIn(from: channel.clientAddress, at: channel.serverAddress)
        else {
            await node.shared.audit?.add(AuditEvent("login", by: name, failure: failure.code, on: connection))
            throw failure
        }
        connection.login.account = account
        await node.shared.audit?.add(AuditEvent("login", by: name, on: connection))
        return ["dbname": .string(name.database), "user": .string(name.name)]
    }

    /// A user that was made at another node a moment ago can log in here.
    private static func prepare(_ connection: ClientConnection, _ node: isolated NodeLoop) async throws(QueryError) {
        connection.login.exchange = nil
        if let unread = await node.dispatcher.users.refresh(), node.shared.users.readAt.load(ordering: .relaxed) == 0 {
            throw unread
        }
    }

    private static func requireOneUser(_ name: Name, on connection: ClientConnection) throws(QueryError) {
        guard let account = connection.login.account, account.name != name else { return }
        throw QueryError(
            .authenticationFailed, "this connection is logged in as \(account.name), and has one user only")
    }

    private static func start(
        _ body: Document, in database: BSONString, _ connection: ClientConnection, _ node: isolated NodeLoop
    ) async throws(QueryError) -> Document {
        guard let mechanism = body["mechanism"]?.stringValue.flatMap(Mechanism.init) else { throw unknownMechanism }
        try await prepare(connection, node)
        guard database.utf8.count < 64, let message = payload(of: body),
            let server = SCRAMServer(
                message, mechanism, database: database, in: node.shared.users.directory,
                iterations: node.shared.configuration.passwordIterations, random: randomBytes(24))
        else { throw failure }
        try requireOneUser(server.user, on: connection)
        let skips = body["options"]?.asDocument?["skipEmptyExchange"]?.isTruthy == true
        connection.login.exchange = .awaitsProof(server, skipsLastRound: skips)
        return step(server.challenge, isDone: false)
    }

    private static func proceed(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        let connection = invocation.connection
        // Whatever comes of it, a challenge is answered once.
        guard let exchange = connection.login.exchange.take(),
            invocation.body["conversationId"]?.int64Exactly == Int64(conversation)
        else { throw QueryError(.protocolError, "No SASL session state found") }
        guard case .awaitsProof(let server, let skipsLastRound) = exchange else {
            return step([], isDone: true).appending("ok", 1.0)
        }
        guard let signature = await check(payload(of: invocation.body) ?? [], server, connection, node) else {
            node.shared.logger.info(
                "a login has failed",
                metadata: ["user": "\(server.user.description.debugDescription)", "client": "\(connection.remote)"])
            await node.shared.audit?.add(AuditEvent("login", by: server.user, failure: failure.code, on: connection))
            throw failure
        }
        await node.shared.audit?.add(AuditEvent("login", by: server.user, on: connection))
        if !skipsLastRound { connection.login.exchange = .awaitsLastRound }
        return step(signature, isDone: skipsLastRound).appending("ok", 1.0)
    }

    /// Looks at a proof once the throttle allows it, and logs the connection in if it holds.
    ///
    /// - Returns: the node's own proof.
    private static func check(
        _ proof: ArraySlice<UInt8>, _ server: SCRAMServer, _ connection: ClientConnection, _ node: isolated NodeLoop
    ) async -> [UInt8]? {
        let (users, client) = (node.shared.users, connection.channel.clientAddress)
        let key = LoginThrottle.Key(server.user, from: client)
        let deadline = node.clock.nanoseconds + throttledNanosecondsMax
        while node.clock.nanoseconds < deadline, !connection.isClosed {
            let now = node.clock.nanoseconds
            let pause = users.throttle.withLock { $0.pause(for: key, now: now) }
            guard pause == 0 else {
                await connection.sleep(milliseconds: Int64(pause / 1_000_000) + 1)
                continue
            }
            // Nothing waits from here on, so the loop hears of any later change of the user.
            guard let signature = server.verify(proof, in: users.directory),
                let account = users.account(of: server.user),
                account.mayLogIn(from: client, at: connection.channel.serverAddress)
            else {
                users.throttle.withLock { $0.noteFailure(of: key, now: now) }
                return nil
            }
            users.throttle.withLock { $0.noteSuccess(of: key) }
            connection.login.account = account
            return signature
        }
        return nil
    }

    /// Most drivers send bytes, some send them in base64.
    private static func payload(of body: Document) -> ArraySlice<UInt8>? {
        body["payload"]?.asBinary?.data ?? body["payload"]?.asString.flatMap(Base64.decode)?[...]
    }

    private static func step(_ payload: [UInt8], isDone: Bool) -> Document {
        ["conversationId": .int32(conversation), "done": .bool(isDone), "payload": .binary(Binary(payload))]
    }
}
