import CairnBSON

/// The node's side of one SCRAM exchange, between the client's first message and its proof.
///
/// A user that does not exist gets a salt that is always the same, and its proof is checked against a key that nobody
/// has. So it costs the same work as a wrong password, and ends in the same way.
package struct SCRAMServer: Sendable {
    package static let messageBytesMax = 4_096

    package let user: Name
    package let mechanism: Mechanism
    /// The answer to the client's first message.
    package let challenge: [UInt8]
    private let credential: StoredCredential
    private let header: [UInt8]
    private let clientFirst: [UInt8]
    private let nonce: [UInt8]

    /// - Parameters:
    ///   - iterations: what a user is told that does not exist.
    ///   - random: bytes that were never used before, for the nonce.
    /// - Returns: nil when the message is not `n,,n=USER,r=NONCE`.
    package init?(
        _ message: ArraySlice<UInt8>, _ mechanism: Mechanism, database: BSONString, in directory: Directory,
        iterations: Int, random: [UInt8]
    ) {
        let parts = Attributes(message)
        // "y" says that the client could bind the channel and thinks that the server cannot, which is so.
        guard message.count <= Self.messageBytesMax, parts.count >= 4, parts[0] == [0x6E] || parts[0] == [0x79],
            let written = parts.value(2, "n"), let name = Attributes.unescaped(written),
            parts[1].isEmpty || parts.value(1, "a") == written,
            let clientNonce = parts.value(3, "r"), !clientNonce.isEmpty,
            clientNonce.allSatisfy({ (0x21...0x7E).contains($0) })
        else { return nil }
        user = Name(BSONString(utf8: name[...]), in: database)
        self.mechanism = mechanism
        header = Array(message[..<parts[2].startIndex])
        clientFirst = Array(message[parts[2].startIndex...])
        nonce = Array(clientNonce) + Base64.encode(random[...]).utf8
        let salt = mechanism.sign(Array(database.utf8) + [0] + name, key: directory.secret + [0])
        let decoy = StoredCredential(
            salt: Array(salt.prefix(mechanism.saltByteCount)), iterations: iterations,
            storedKey: mechanism.hash(salt + random), serverKey: salt)
        credential = directory.users[user]?.credentials[mechanism] ?? decoy
        challenge =
            Array("r=".utf8) + nonce + ",s=\(Base64.encode(credential.salt[...])),i=\(credential.iterations)".utf8
    }

    /// Checks the client's last message, `c=HEADER,r=NONCE,p=PROOF`.
    ///
    /// - Parameter directory: as it is now; the password may have changed since the first message.
    /// - Returns: the node's own proof, or nil when the client's does not hold.
    package func verify(_ message: ArraySlice<UInt8>, in directory: Directory) -> [UInt8]? {
        let parts = Attributes(message)
        guard message.count <= Self.messageBytesMax, parts.count >= 3, parts.decoded(0, "c") == header,
            parts.value(1, "r") == nonce[...], let proof = parts.decoded(parts.count - 1, "p"),
            proof.count == mechanism.byteCount
        else { return nil }
        let unproved = message[..<(parts[parts.count - 1].startIndex - 1)]
        let transcript = Attributes.joined(clientFirst, challenge, Array(unproved))
        let clientKey = zip(proof, mechanism.sign(transcript, key: credential.storedKey)).map { $0 ^ $1 }
        guard Mechanism.areEqual(mechanism.hash(clientKey), credential.storedKey),
            directory.users[user]?.credentials[mechanism] == credential,
            StoredCredential.iterationsAllowed.contains(credential.iterations)
        else { return nil }
        return Array("v=\(Base64.encode(mechanism.sign(transcript, key: credential.serverKey)[...]))".utf8)
    }
}

/// The client's side of one SCRAM exchange.
package struct SCRAMClient: Sendable {
    /// What the server has answered to the first message.
    package struct Challenge: Sendable {
        package let salt: [UInt8]
        package let iterations: Int
        fileprivate let nonce: [UInt8]
        fileprivate let bytes: [UInt8]
    }

    private let nonce: [UInt8]
    private let bare: [UInt8]

    package init(user: BSONString, nonce: String) {
        self.nonce = Array(nonce.utf8)
        bare = Array("n=".utf8) + Attributes.escaped(user.utf8) + ",r=\(nonce)".utf8
    }

    package var first: [UInt8] { Array("n,,".utf8) + bare }

    /// - Returns: nil when the server's nonce does not extend the client's, or it asks for too little or too much work.
    package func challenge(_ message: ArraySlice<UInt8>) -> Challenge? {
        let parts = Attributes(message)
        guard let whole = parts.value(0, "r"), whole.starts(with: nonce), whole.count > nonce.count,
            let salt = parts.decoded(1, "s"),
            let iterations = parts.value(2, "i").flatMap({ Int(String(decoding: $0, as: UTF8.self)) }),
            StoredCredential.iterationsAllowed.contains(iterations)
        else { return nil }
        return Challenge(salt: salt, iterations: iterations, nonce: Array(whole), bytes: Array(message))
    }

    /// The last message, and the answer that only a server can give which has the user's keys.
    package func prove(_ challenge: Challenge, with keys: SaltedKeys) -> (message: [UInt8], expected: [UInt8]) {
        let mechanism = keys.mechanism
        // "biws" is the header "n,," in base64.
        let unproved = Array("c=biws,r=".utf8) + challenge.nonce
        let transcript = Attributes.joined(bare, challenge.bytes, unproved)
        let proof = zip(keys.clientKey, mechanism.sign(transcript, key: mechanism.hash(keys.clientKey))).map { $0 ^ $1 }
        let signature = mechanism.sign(transcript, key: keys.serverKey)
        return (unproved + ",p=\(Base64.encode(proof[...]))".utf8, Array("v=\(Base64.encode(signature[...]))".utf8))
    }
}

/// The parts of a SCRAM message: `x=value`, with commas between them.
private struct Attributes {
    private static let comma = UInt8(ascii: ",")
    private static let equals = UInt8(ascii: "=")

    private let parts: [ArraySlice<UInt8>]

    init(_ message: ArraySlice<UInt8>) {
        parts = message.prefix(SCRAMServer.messageBytesMax).split(
            separator: Self.comma, omittingEmptySubsequences: false)
    }

    var count: Int { parts.count }

    subscript(place: Int) -> ArraySlice<UInt8> { parts[place] }

    func value(_ place: Int, _ letter: Unicode.Scalar) -> ArraySlice<UInt8>? {
        guard place < count, parts[place].starts(with: [UInt8(ascii: letter), Self.equals]) else { return nil }
        return parts[place].dropFirst(2)
    }

    func decoded(_ place: Int, _ letter: Unicode.Scalar) -> [UInt8]? {
        value(place, letter).flatMap { Base64.decode(BSONString(utf8: $0)) }
    }

    static func joined(_ messages: [UInt8]...) -> [UInt8] { Array(messages.joined(separator: [comma])) }

    static func escaped(_ name: ArraySlice<UInt8>) -> [UInt8] {
        name.flatMap { $0 == comma ? Array("=2C".utf8) : $0 == equals ? Array("=3D".utf8) : [$0] }
    }

    /// Nil for an empty name, a long one, or an `=` that begins neither `=2C` nor `=3D`.
    static func unescaped(_ written: ArraySlice<UInt8>) -> [UInt8]? {
        var (name, rest) = ([UInt8](), written)
        while let byte = rest.popFirst() {
            guard byte == equals else {
                name.append(byte)
                continue
            }
            guard rest.starts(with: "2C".utf8) || rest.starts(with: "3D".utf8) else { return nil }
            name.append(rest.starts(with: "2C".utf8) ? comma : equals)
            rest = rest.dropFirst(2)
        }
        return (1...Name.bytesMax).contains(name.count) ? name : nil
    }
}
