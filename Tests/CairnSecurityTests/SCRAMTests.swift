import CairnBSON
import CairnTestSupport
import Testing

@testable import CairnSecurity

@Suite struct SCRAMTests {
    /// One login of a client at a node, whose messages a test may change on their way.
    private struct Attempt {
        let server: SCRAMServer
        let proof: String
        let expected: [UInt8]

        init(
            _ user: BSONString, _ password: String, _ directory: Directory, _ mechanism: Mechanism = .scramSHA256,
            random: UInt8 = 1
        ) throws {
            let client = SCRAMClient(user: user, nonce: "stone")
            server = try #require(SCRAMTests.server(client.first, directory, mechanism, random: random))
            let challenge = try #require(client.challenge(server.challenge[...]))
            let keys = try SaltedKeys(
                Password(password), of: user, mechanism, salt: challenge.salt, iterations: challenge.iterations)
            let (message, expected) = client.prove(challenge, with: keys)
            (proof, self.expected) = (String(decoding: message, as: UTF8.self), expected)
        }

        func holds(_ message: String? = nil, in directory: Directory) -> Bool {
            server.verify(Array((message ?? proof).utf8)[...], in: directory) == expected
        }
    }

    private static func server(
        _ message: some Sequence<UInt8>, _ directory: Directory, _ mechanism: Mechanism = .scramSHA256,
        random: UInt8 = 1
    ) -> SCRAMServer? {
        SCRAMServer(
            Array(message)[...], mechanism, database: "admin", in: directory, iterations: Owner.iterations,
            random: Array(repeating: random, count: 24))
    }

    private static func directory(_ user: BSONString = "ada", _ password: String = "granite") throws -> Directory {
        var owner = Owner()
        try owner.run(["createUser": .string(user), "pwd": .text(password), "roles": []])
        return owner.directory
    }

    @Test func theExchangeOfRFC7677ComesOutAsPrinted() throws {
        let client = SCRAMClient(user: "user", nonce: "rOprNGfwEbeRWgbNEkqO")
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
        let challenge = try #require(client.challenge(Array("r=\(nonce),s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096".utf8)[...]))
        let keys = try SaltedKeys(Password("pencil"), of: "user", .scramSHA256, salt: challenge.salt, iterations: 4096)
        let (proof, expected) = client.prove(challenge, with: keys)
        #expect(proof == Array("c=biws,r=\(nonce),p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=".utf8))
        #expect(expected == Array("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".utf8))
    }

    @Test(arguments: Mechanism.allCases) func onlyTheRightPasswordHolds(mechanism: Mechanism) throws {
        let directory = try Self.directory()
        #expect(try Attempt("ada", "granite", directory, mechanism).holds(in: directory))
        #expect(try !Attempt("ada", "granit", directory, mechanism).holds(in: directory))
    }

    @Test func E10_aProofThatWasChangedOrIsReplayedFails() throws {
        let directory = try Self.directory()
        let attempt = try Attempt("ada", "granite", directory)
        // "eSws" is the header "y,,".
        for changed in [
            attempt.proof.replacing("c=biws", with: "c=eSws"), attempt.proof.replacing("r=stone", with: "r=slate"),
            attempt.proof.replacing(",p=", with: ",x=1,p="), String(attempt.proof.dropLast(4)), "",
        ] {
            #expect(!attempt.holds(changed, in: directory))
        }
        let later = try Attempt("ada", "granite", directory, random: 2)
        #expect(later.server.verify(Array(attempt.proof.utf8)[...], in: directory) == nil)
    }

    @Test(
        arguments: [
            "", "n,,", "n,,n=ada", "n,,n=,r=a", "n,,n=ada,r=", "p=tls-unique,,n=ada,r=a", "n,a=root,n=ada,r=a",
            "n,,m=x,n=ada,r=a", "n,,n=a=da,r=a", "n,,n=ada=2,r=a", "n,,n=ada,r=a b",
            "n,,n=ada,r=" + String(repeating: "a", count: 1 << 20),
        ].map { Array($0.utf8)[...] }.enumerated().map { Malformed(place: $0, bytes: $1) })
    func E10_aFirstMessageThatIsMalformedIsRefused(message: Malformed) {
        #expect(Self.server(message.bytes, Directory()) == nil)
    }

    struct Malformed: Sendable, CustomTestStringConvertible {
        let place: Int
        let bytes: ArraySlice<UInt8>
        var testDescription: String { "message \(place)" }
    }

    @Test func E10_commasAndEqualSignsInANameAreEscaped() throws {
        let directory = try Self.directory("a,b=c")
        #expect(try Attempt("a,b=c", "granite", directory).holds(in: directory))
    }

    @Test func E10_passwordsArePreparedAsRFC4013Says() throws {
        #expect(try Password.saslPrepared("I\u{AD}X") == "IX")
        #expect(try Password.saslPrepared("\u{2168}") == "IX")
        #expect(try Password.saslPrepared("a\u{A0}b") == "a b")
        for refused in ["\u{7}", "\u{627}1", "\u{AD}"] {
            #expect(throws: QueryError.self) { try Password.saslPrepared(refused) }
        }
        let directory = try Self.directory("ada", "\u{2168}")
        #expect(try Attempt("ada", "I\u{AD}X", directory).holds(in: directory))
    }

    @Test func E10_aClientDoesNotAnswerAServerThatAsksForTooLittleWork() {
        let client = SCRAMClient(user: "ada", nonce: "stone")
        for text in [
            "r=stones,s=AAAA,i=4095", "r=stone,s=AAAA,i=4096", "r=slates,s=AAAA,i=4096",
            "r=stones,s=AAAA,i=99999999999",
        ] {
            #expect(client.challenge(Array(text.utf8)[...]) == nil)
        }
    }

    @Test func aPasswordThatChangesDuringTheExchangeEndsIt() throws {
        var owner = Owner()
        try owner.run(["createUser": "ada", "pwd": "granite", "roles": []])
        let attempt = try Attempt("ada", "granite", owner.directory)
        try owner.run(["updateUser": "ada", "pwd": "basalt"])
        #expect(!attempt.holds(in: owner.directory))
    }

    @Test(arguments: Mechanism.allCases) func E11_aUserThatDoesNotExistGetsASaltThatStays(mechanism: Mechanism) throws {
        let directory = try Self.directory()
        func challenge(_ user: String, random: UInt8) throws -> SCRAMClient.Challenge {
            let client = SCRAMClient(user: BSONString(user), nonce: "stone")
            let server = try #require(Self.server(client.first, directory, mechanism, random: random))
            return try #require(client.challenge(server.challenge[...]))
        }
        let (known, unknown) = (try challenge("ada", random: 1), try challenge("bob", random: 1))
        #expect(known.salt.count == unknown.salt.count && known.iterations == unknown.iterations)
        #expect(try challenge("bob", random: 2).salt == unknown.salt)
        #expect(try challenge("eve", random: 1).salt != unknown.salt)
    }

    @Test func E25_noDamagedMessageLogsIn() throws {
        let directory = try Self.directory()
        let attempt = try Attempt("ada", "granite", directory)
        let client = SCRAMClient(user: "ada", nonce: "stone")
        try SeededRuns("damagedLogins", count: 3_000).forEach { seed in
            var random = SeededGenerator(seed: seed)
            func damaged(_ whole: [UInt8]) -> [UInt8] {
                var bytes = whole
                for _ in 0..<Int.random(in: 1...3, using: &random) {
                    let start = Int.random(in: 0...bytes.count, using: &random)
                    let end = min(bytes.count, start + Int.random(in: 0...4, using: &random))
                    let news = (0..<Int.random(in: 0...3, using: &random)).map { _ -> UInt8 in
                        (Array(",=nrpc23CD".utf8) + [0, 0xFF]).randomElement(using: &random) ?? 0
                    }
                    bytes.replaceSubrange(start..<end, with: news)
                }
                return bytes
            }
            _ = client.challenge(damaged(attempt.server.challenge)[...])
            let (first, proof) = (damaged(client.first), damaged(Array(attempt.proof.utf8)))
            if first != client.first {
                #expect(Self.server(first, directory)?.verify(Array(attempt.proof.utf8)[...], in: directory) == nil)
            }
            // The padding of base64 means nothing, nor do some bits of its last digit.
            if !proof.starts(with: attempt.proof.utf8.dropLast(2)) {
                #expect(attempt.server.verify(proof[...], in: directory) == nil)
            }
        }
    }

    @Test func wrongPasswordsSlowDownOneUserAtOneAddress() {
        var throttle = LoginThrottle()
        let (ada, bob) = (Name("ada", in: "admin"), Name("bob", in: "admin"))
        let key = LoginThrottle.Key(ada, from: IPAddress("10.0.0.1"))
        var pauses: [UInt64] = []
        for _ in 0..<10 {
            throttle.noteFailure(of: key, now: 0)
            pauses.append(throttle.pause(for: key, now: 0) / 1_000_000)
        }
        #expect(pauses == [0, 0, 125, 250, 500, 1_000, 2_000, 4_000, 4_000, 4_000])
        #expect(throttle.pause(for: .init(ada, from: IPAddress("10.0.0.2")), now: 0) == 0)
        #expect(throttle.pause(for: .init(bob, from: IPAddress("10.0.0.1")), now: 0) == 0)
        throttle.noteSuccess(of: key)
        #expect(throttle.pause(for: key, now: 0) == 0)
        for number in 0..<3 * LoginThrottle.keysMax {
            throttle.noteFailure(of: .init(Name(BSONString("\(number)"), in: "admin"), from: nil), now: 0)
        }
        #expect(throttle.count <= LoginThrottle.keysMax)
    }
}
