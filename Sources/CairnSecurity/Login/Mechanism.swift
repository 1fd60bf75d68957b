import COpenSSL
import CairnBSON

/// A way to log in with a password: SCRAM (RFC 5802, RFC 7677) with one hash function, which OpenSSL computes.
package enum Mechanism: String, CaseIterable, Sendable {
    case scramSHA1 = "SCRAM-SHA-1"
    case scramSHA256 = "SCRAM-SHA-256"

    static func list(_ value: Value) throws(QueryError) -> [Mechanism] {
        let names = value.asArray.map(Array.init) ?? []
        let known = names.compactMap { $0.stringValue.flatMap(Mechanism.init) }
        guard !known.isEmpty, known.count == names.count else {
            throw QueryError(.badValue, "mechanisms lists SCRAM-SHA-256, SCRAM-SHA-1, or both")
        }
        return allCases.filter(known.contains)
    }

    var byteCount: Int { self == .scramSHA1 ? 20 : 32 }
    /// Some drivers take no other length: with the block's number, PBKDF2's first input is as long as a digest.
    var saltByteCount: Int { byteCount - 4 }

    private var function: OpaquePointer? { self == .scramSHA1 ? unsafe EVP_sha1() : unsafe EVP_sha256() }

    // Safety, for all of these: OpenSSL reads as many bytes as it is told, and writes one digest.

    package func hash(_ bytes: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: byteCount)
        let status = unsafe EVP_Digest(bytes, bytes.count, &digest, nil, function, nil)
        precondition(status == 1, "OpenSSL has no digest for \(rawValue)")
        return digest
    }

    package func sign(_ bytes: [UInt8], key: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: byteCount)
        let isMade = unsafe HMAC(function, key, Int32(key.count), bytes, bytes.count, &digest, nil) != nil
        precondition(isMade, "OpenSSL has no HMAC for \(rawValue)")
        return digest
    }

    func stretch(_ password: [UInt8], salt: [UInt8], iterations: Int) -> [UInt8] {
        var key = [UInt8](repeating: 0, count: byteCount)
        let status = unsafe PKCS5_PBKDF2_HMAC(
            password.map(CChar.init(truncatingIfNeeded:)), Int32(password.count), salt, Int32(salt.count),
            Int32(iterations), function, Int32(byteCount), &key)
        precondition(status == 1, "OpenSSL has no PBKDF2 for \(rawValue)")
        return key
    }

    /// MongoDB's SCRAM-SHA-1 stretches the hexadecimal MD5 of `user:mongo:password`.
    static func legacyDigest(user: BSONString, password: String) throws(QueryError) -> [UInt8] {
        let text = Array(user.utf8) + Array(":mongo:\(password)".utf8)
        var digest = [UInt8](repeating: 0, count: 16)
        guard unsafe EVP_Digest(text, text.count, &digest, nil, EVP_md5(), nil) == 1 else {
            throw QueryError(.badValue, "SCRAM-SHA-1 needs MD5, which this OpenSSL refuses; use SCRAM-SHA-256")
        }
        let digits = Array("0123456789abcdef".utf8)
        return digest.flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] }
    }

    /// Takes as long wherever the first difference is.
    static func areEqual(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        guard left.count == right.count else { return false }
        return unsafe CRYPTO_memcmp(left, right, left.count) == 0
    }
}
