internal import CairnCertificates
internal import NIOSSL
import CairnBSON
import CairnNetwork
import CairnSecurity
import Glibc

// The user and the TLS of a connection string, by the drivers' specifications of both.
extension ConnectionString {
    /// The text without its password, for messages.
    package static func redacted(_ text: String) -> String {
        let start = text.firstRange(of: "://")?.upperBound ?? text.startIndex
        guard let at = text.lastIndex(of: "@"), at > start, let colon = text[start..<at].firstIndex(of: ":") else {
            return text
        }
        return "\(text[...colon])xxx\(text[at...])"
    }

    /// Nil for a connection in the clear without a user.
    ///
    /// - Parameters:
    ///   - userInfo: `USER` or `USER:PASSWORD`.
    ///   - options: what follows the `?`.
    ///   - ask: gives the password where neither the text nor its option `passwordFile` does.
    static func credentials(
        _ userInfo: Substring?, database: String?, options: Substring, ask: (Name) -> String?
    ) throws(ClientError) -> Credentials? {
        var credentials = Credentials(tls: try tls(options))
        if try option("authMechanism", in: options) == "MONGODB-X509" {
            guard try option("tlsCertificateKeyFile", in: options) != nil else {
                throw ClientError(.badAddress, "MONGODB-X509 needs the option tlsCertificateKeyFile")
            }
            credentials.login = .certificate
        } else if let userInfo {
            credentials.login = .password(try login(userInfo, database: database, options: options, ask: ask))
        }
        return credentials.tls == nil && credentials.login == nil ? nil : credentials
    }

    private static func option(_ name: String, in options: Substring) throws(ClientError) -> String? {
        let found = options.split(separator: "&").last { $0.lowercased().hasPrefix("\(name.lowercased())=") }
        return if let found { try decoded(found.dropFirst(name.count + 1)) } else { nil }
    }

    private static func tls(_ options: Substring) throws(ClientError) -> Connector.TLS? {
        let (authority, own) = (try option("tlsCAFile", in: options), try option("tlsCertificateKeyFile", in: options))
        let switches = [try option("tls", in: options), try option("ssl", in: options)].compactMap { $0?.lowercased() }
        // Whatever is not "false" asks for TLS: a typing error must not mean the clear.
        guard authority != nil || own != nil || switches.contains(where: { $0 != "false" }) else { return nil }
        guard !switches.contains("false") else {
            throw ClientError(.badAddress, "one option turns TLS off, and another asks for it")
        }
        var configuration = TLSConfiguration.makeClientConfiguration().restricted
        do {
            let authorities = try authority.map { try CertificateFacts.all(in: try PEM(file: $0)) }
            if let authority, authorities?.isEmpty == true { throw CertificateError("\(authority) has no certificate") }
            if let own {
                let pem = try PEM(file: own)
                let chain = try pem.blocks("CERTIFICATE").map { try NIOSSLCertificate(bytes: $0, format: .der) }
                guard !chain.isEmpty, let key = pem.privateKey else {
                    throw CertificateError("\(own) needs a certificate and its key")
                }
                configuration.certificateChain = chain.map { .certificate($0) }
                configuration.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: Array(key.utf8), format: .pem))
            }
            return Connector.TLS(
                try NIOSSLContext(configuration: configuration), trust: Trust(authorities: authorities))
        } catch {
            let problem = error is CertificateError ? "\(error)" : "TLS cannot use \(own ?? "its settings")"
            throw ClientError(.badAddress, "\(problem); see 'cairn cert show'")
        }
    }

    private static func login(
        _ userInfo: Substring, database: String?, options: Substring, ask: (Name) -> String?
    ) throws(ClientError) -> PasswordLogin {
        func option(_ name: String) throws(ClientError) -> String? { try Self.option(name, in: options) }
        let parts = userInfo.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count <= 2, !parts[0].isEmpty, !userInfo.contains("@") else { throw unescaped }
        let source = try option("authSource") ?? database ?? "admin"
        let user = Name(BSONString(try decoded(parts[0])), in: BSONString(source))
        let named = try option("authMechanism")
        let mechanism = named.flatMap(Mechanism.init)
        guard named == nil || mechanism != nil else {
            throw ClientError(.badAddress, "authMechanism is SCRAM-SHA-256, SCRAM-SHA-1 or MONGODB-X509")
        }
        let text: String? =
            if parts.count == 2 {
                try decoded(parts[1])
            } else if let file = try option("passwordFile") { try password(inFile: file) } else { ask(user) }
        guard let text, let password = try? Password(text) else {
            throw ClientError(
                .badAddress, "\(user) has no password: write USER:PASSWORD@ before the hosts, or add ?passwordFile=FILE"
            )
        }
        return PasswordLogin(user: user, password: password, mechanism: mechanism)
    }

    static let unescaped = ClientError(
        .badAddress, "in a user and a password, write : as %3A, / as %2F, ? as %3F, @ as %40 and % as %25")

    /// The first line of a file, without a byte order mark.
    package static func password(inFile path: String) throws(ClientError) -> String {
        var bytes = [UInt8](repeating: 0, count: Password.bytesMax + 8)
        // Safety: `fread` writes no more than the array holds, and the file is closed once.
        guard let file = unsafe fopen(path, "r") else {
            throw ClientError(.badAddress, "\(path) cannot be read: \(unsafe String(cString: strerror(errno)))")
        }
        defer { unsafe fclose(file) }
        let count = unsafe fread(&bytes, 1, bytes.count, file)
        let content = bytes[..<Int(count)].trimmingPrefix([0xEF, 0xBB, 0xBF]).prefix { $0 != 0x0A && $0 != 0x0D }
        guard !content.isEmpty, !content.contains(0), let text = String(validating: content, as: UTF8.self) else {
            throw ClientError(.badAddress, "the first line of \(path) has to be a password in UTF-8")
        }
        return text
    }

    private static func decoded(_ text: Substring) throws(ClientError) -> String {
        var (bytes, rest) = ([UInt8](), ArraySlice(text.utf8))
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            let digits = String(decoding: rest.prefix(2), as: UTF8.self)
            guard digits.count == 2, digits.allSatisfy(\.isHexDigit), let value = UInt8(digits, radix: 16) else {
                throw unescaped
            }
            bytes.append(value)
            rest = rest.dropFirst(2)
        }
        guard let decoded = String(validating: bytes, as: UTF8.self) else { throw unescaped }
        return decoded
    }
}
