import CairnBSON
internal import _FoundationICU

/// A password in the clear. It does not show when it is printed.
package struct Password: Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    package static let bytesMax = 4_096

    private let text: String
    /// Whether the client has already made the digest that SCRAM-SHA-1 begins with.
    let isDigested: Bool

    package init(_ text: String, isDigested: Bool = false) throws(QueryError) {
        guard (1...Self.bytesMax).contains(text.utf8.count) else {
            throw QueryError(.badValue, "a password has 1 to \(Self.bytesMax) bytes")
        }
        self.text = text
        self.isDigested = isDigested
    }

    package var description: String { "xxx" }
    package var customMirror: Mirror { Mirror(self, children: []) }

    /// The bytes that the mechanism stretches.
    func prepared(for mechanism: Mechanism, user: BSONString) throws(QueryError) -> [UInt8] {
        switch (mechanism, isDigested) {
        case (.scramSHA1, true): Array(text.utf8)
        case (.scramSHA1, false): try Mechanism.legacyDigest(user: user, password: text)
        case (.scramSHA256, true): throw QueryError(.badValue, "Use of SCRAM-SHA-256 requires undigested passwords")
        case (.scramSHA256, false): Array(try Self.saslPrepared(text).utf8)
        }
    }

    /// SASLprep (RFC 4013), by the ICU of the toolchain.
    static func saslPrepared(_ text: String) throws(QueryError) -> String {
        var status = U_ZERO_ERROR
        let source = Array(text.utf16)
        // No character becomes more than 18 by NFKC.
        var result = [UInt16](repeating: 0, count: 18 * source.count + 1)
        // Safety: the profile is closed once, after its use, and ICU keeps to the lengths that it is given.
        let profile = unsafe swift_usprep_openByType(USPREP_RFC4013_SASLPREP, &status)
        defer { unsafe swift_usprep_close(profile) }
        let count = unsafe swift_usprep_prepare(
            profile, source, Int32(source.count), &result, Int32(result.count), USPREP_DEFAULT, nil, &status)
        guard status.rawValue <= U_ZERO_ERROR.rawValue, count > 0 else {
            throw QueryError(.badValue, "the password has characters that SASLprep (RFC 4013) does not allow")
        }
        return String(decoding: result.prefix(Int(count)), as: UTF16.self)
    }
}

/// What a client makes of its password for one salt. To keep it spares the client the stretching.
package struct SaltedKeys: Sendable {
    package let salt: [UInt8]
    package let iterations: Int
    package let mechanism: Mechanism
    let clientKey: [UInt8]
    let serverKey: [UInt8]

    /// Slow on purpose.
    package init(
        _ password: Password, of user: BSONString, _ mechanism: Mechanism, salt: [UInt8], iterations: Int
    ) throws(QueryError) {
        (self.salt, self.iterations, self.mechanism) = (salt, iterations, mechanism)
        let salted = mechanism.stretch(
            try password.prepared(for: mechanism, user: user), salt: salt, iterations: iterations)
        clientKey = mechanism.sign(Array("Client Key".utf8), key: salted)
        serverKey = mechanism.sign(Array("Server Key".utf8), key: salted)
    }
}

/// What a node keeps of a password. It is enough to check a proof, and not enough to make one.
package struct StoredCredential: Hashable, Sendable {
    /// RFC 7677 asks for at least 4,096. The upper end keeps a lying server from holding a client.
    package static let iterationsAllowed = 4_096...10_000_000

    let salt: [UInt8]
    let iterations: Int
    let storedKey: [UInt8]
    let serverKey: [UInt8]
}

extension StoredCredential {
    /// Whether a login could ever succeed with it.
    func isUsable(for mechanism: Mechanism) -> Bool {
        Self.iterationsAllowed.contains(iterations) && !salt.isEmpty && storedKey.count == mechanism.byteCount
            && serverKey.count == mechanism.byteCount
    }

    init(_ keys: SaltedKeys) {
        self.init(
            salt: keys.salt, iterations: keys.iterations, storedKey: keys.mechanism.hash(keys.clientKey),
            serverKey: keys.serverKey)
    }
}

// In the shape of MongoDB's `credentials`.
extension [Mechanism: StoredCredential] {
    init?(_ document: Document?) {
        guard let document else { return nil }
        self = [:]
        for field in document {
            func bytes(_ name: String) -> [UInt8]? { field.value.asDocument?[name]?.asString.flatMap(Base64.decode) }
            guard let mechanism = Mechanism(rawValue: field.name.string), let salt = bytes("salt"),
                let iterations = field.value.asDocument?["iterationCount"]?.asInt64Exactly,
                let storedKey = bytes("storedKey"), let serverKey = bytes("serverKey")
            else { return nil }
            self[mechanism] = StoredCredential(
                salt: salt, iterations: Int(iterations), storedKey: storedKey, serverKey: serverKey)
        }
    }

    var document: Document {
        var document = Document()
        for mechanism in Mechanism.allCases {
            guard let stored = self[mechanism] else { continue }
            document.append(
                mechanism.rawValue,
                [
                    "iterationCount": .int32(Int32(stored.iterations)), "salt": .text(Base64.encode(stored.salt[...])),
                    "storedKey": .text(Base64.encode(stored.storedKey[...])),
                    "serverKey": .text(Base64.encode(stored.serverKey[...])),
                ])
        }
        return document
    }
}
