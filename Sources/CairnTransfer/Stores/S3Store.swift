import AsyncHTTPClient
import COpenSSL
import CairnScheduling
import CairnSecurity
import FoundationEssentials
import NIOCore
import NIOHTTP1
import NIOSSL

/// Objects in a bucket of S3, or of a server with its interface. Each is small enough for one `PutObject`.
final class S3Store: ObjectStore {
    private struct Answer {
        let status: UInt
        let body: [UInt8]
        let region: String?

        /// The texts of the elements of that name. S3's answers have neither attributes there nor CDATA.
        func elements(_ name: String) -> [String] {
            let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")]
            return String(decoding: body, as: UTF8.self).split(separator: "<\(name)>").dropFirst().map { rest in
                entities.reduce(String(rest.prefix { $0 != "<" })) { $0.replacing($1.0, with: $1.1) }
            }
        }

        var code: String? { elements("Code").first }

        /// What S3's documentation says to try again: throttling, its own errors, and uploads that broke.
        var isPassing: Bool {
            status >= 500 && status != 501 || status == 429 || status == 408
                || status >= 400
                    && [
                        "RequestTimeout", "IncompleteBody", "XAmzContentSHA256Mismatch", "BadDigest",
                        "ConditionalRequestConflict", "OperationAborted",
                    ].contains(code)
        }
    }

    private static let patience = Duration.seconds(20)

    private let location: S3Location
    private let client: HTTPClient

    var description: String { location.text }

    init(_ location: S3Location) {
        var configuration = HTTPClient.Configuration(
            redirectConfiguration: .disallow,
            timeout: .init(connect: .seconds(10), read: .seconds(60), write: .seconds(60)))
        configuration.connectionPool.retryConnectionEstablishment = false
        if let file = location.authorityFile {
            configuration.tlsConfiguration = .makeClientConfiguration()
            configuration.tlsConfiguration?.trustRoots = .file(file)
        }
        (self.location, client) = (
            location, HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        )
    }

    deinit { client.shutdown().whenComplete { [client] _ in _ = client } }

    func put(_ bytes: [UInt8], as name: String, onlyIfAbsent: Bool) async throws {
        let answer = try await send(.PUT, name, body: bytes, onlyIfAbsent: onlyIfAbsent)
        guard answer.status == 200 || onlyIfAbsent && answer.status == 412 else {
            throw failure(answer, "write \(name)")
        }
    }

    func get(_ name: String) async throws -> [UInt8]? {
        let answer = try await send(.GET, name)
        if answer.status == 404, answer.code == "NoSuchKey" { return nil }
        guard answer.status == 200 else { throw failure(answer, "read \(name)") }
        return answer.body
    }

    func list(_ prefix: String, after: String) async throws -> [String] {
        var query = ["list-type": "2", "prefix": location.prefix + prefix]
        if !after.isEmpty { query["start-after"] = location.prefix + after }
        var names: [String] = []
        while true {
            let answer = try await send(.GET, nil, query: query)
            guard answer.status == 200, let isTruncated = answer.elements("IsTruncated").first else {
                throw failure(answer, "list \(prefix)")
            }
            names += answer.elements("Key").map { $0.split(separator: "/").suffix(2).joined(separator: "/") }
            guard isTruncated == "true" else { return names.sorted() }
            guard let token = answer.elements("NextContinuationToken").first, token != query["continuation-token"]
            else {
                throw TransferError("\(self) cuts a listing short, and does not say where it goes on")
            }
            query["continuation-token"] = token
        }
    }

    func delete(_ name: String) async throws {
        let answer = try await send(.DELETE, name)
        guard answer.status / 100 == 2 || answer.code == "NoSuchKey" else { throw failure(answer, "delete \(name)") }
    }

    private func send(
        _ method: HTTPMethod, _ name: String?, query: [String: String] = [:], body: [UInt8] = [],
        onlyIfAbsent: Bool = false
    ) async throws -> Answer {
        let (digest, md5) = await WorkerPools.offload { (Mechanism.scramSHA256.hash(body), Self.contentMD5(of: body)) }
        var backoff = Backoff(patience: Self.patience)
        while true {
            let signed = location.sign(
                method.rawValue, key: name.map { location.prefix + $0 }, query: query, digest: digest, at: Date())
            var request = HTTPClientRequest(url: signed.url)
            (request.method, request.headers) = (method, HTTPHeaders(signed.headers))
            if onlyIfAbsent { request.headers.add(name: "if-none-match", value: "*") }
            if method == .PUT { request.body = .bytes(ByteBuffer(bytes: body)) }
            if method == .PUT, let md5 { request.headers.add(name: "content-md5", value: md5) }
            do {
                let response = try await client.execute(request, timeout: .minutes(15))
                let answer = Answer(
                    status: response.status.code, body: Array(buffer: try await response.body.collect(upTo: .max)),
                    region: response.headers.first(name: "x-amz-bucket-region"))
                guard answer.isPassing, try await backoff.wait() else { return answer }
            } catch {
                try Task.checkCancellation()
                guard !(error is NIOSSLError), try await backoff.wait() else {
                    throw TransferError("\(self): \(location.scheme)://\(location.authority) does not answer: \(error)")
                }
            }
        }
    }

    /// By this a server refuses an upload that was damaged on its way. Not all of them check the signed digest.
    ///
    /// - Returns: nil where OpenSSL refuses MD5.
    private static func contentMD5(of body: [UInt8]) -> String? {
        var digest = [UInt8](repeating: 0, count: 16)
        // Safety: OpenSSL reads as many bytes as it is told, and writes one digest.
        guard unsafe EVP_Digest(body, body.count, &digest, nil, EVP_md5(), nil) == 1 else { return nil }
        return Data(digest).base64EncodedString()
    }

    private func failure(_ answer: Answer, _ action: String) -> TransferError {
        let reason = [answer.code ?? "status \(answer.status)", answer.elements("Message").first].compactMap(\.self)
        let advice = answer.status != 403 ? answer.region.map { "; the bucket's AWS_REGION is \($0)" } : nil
        return TransferError("\(self): cannot \(action): \(reason.joined(separator: ": "))\(advice ?? "")")
    }
}
