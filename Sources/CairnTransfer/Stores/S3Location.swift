import CairnFiles
import CairnSecurity
import FoundationEssentials

/// A prefix in a bucket, with the endpoint and the credentials that the variables of AWS's own tools name.
struct S3Location: Sendable {
    let text: String
    /// `http` or `https`.
    let scheme: String
    /// `HOST` or `HOST:PORT`.
    let authority: String
    /// What comes before a key in a request's path: nothing where the host names the bucket.
    let bucketPath: String
    /// Empty, or with a slash at its end.
    let prefix: String
    /// A file with the certificates to believe in place of the system's.
    let authorityFile: String?
    private let region: String
    private let keyID: String
    private let secret: String
    private let token: String?

    init(_ text: String, environment: [String: String]) throws(TransferError) {
        func variable(_ names: String...) -> String? { names.lazy.compactMap { environment[$0] }.first { !$0.isEmpty } }
        let parts = text.dropFirst("s3://".count).split(separator: "/")
        guard let bucket = parts.first, bucket.wholeMatch(of: /[A-Za-z0-9._-]+/) != nil else {
            throw TransferError("'\(text)' names no bucket: write s3://BUCKET/PREFIX")
        }
        guard let keyID = variable("AWS_ACCESS_KEY_ID"), let secret = variable("AWS_SECRET_ACCESS_KEY") else {
            throw TransferError("\(text) needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        }
        (self.text, self.keyID, self.secret, token) = (
            "s3://" + parts.joined(separator: "/"), keyID, secret, variable("AWS_SESSION_TOKEN")
        )
        prefix = parts.dropFirst().map { "\($0)/" }.joined()
        region = variable("AWS_REGION", "AWS_DEFAULT_REGION") ?? "us-east-1"
        authorityFile = variable("AWS_CA_BUNDLE")
        guard let endpoint = variable("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL") else {
            // Amazon's certificate has no room for a bucket with a dot in its name.
            let isHost = !bucket.contains(".")
            (scheme, authority) = ("https", "\(isHost ? "\(bucket)." : "")s3.\(region).amazonaws.com")
            bucketPath = isHost ? "" : "/\(bucket)"
            return
        }
        guard let (_, scheme, authority) = endpoint.wholeMatch(of: /(https?):\/\/([^\/@?#\s]+)\/?/)?.output else {
            throw TransferError("AWS_ENDPOINT_URL is '\(endpoint)': write https://HOST or http://HOST:PORT")
        }
        (self.scheme, self.authority, bucketPath) = (String(scheme), String(authority), "/\(bucket)")
    }

    /// A request's URL and its headers, by AWS Signature Version 4.
    ///
    /// - Parameters:
    ///   - key: nil for the bucket.
    ///   - digest: the SHA-256 of the body.
    func sign(
        _ method: String, key: String?, query: [String: String] = [:], digest: [UInt8], at now: Date
    ) -> (url: String, headers: [(name: String, value: String)]) {
        let (sha, hex) = (Mechanism.scramSHA256, { (bytes: [UInt8]) in InspectionText.hexadecimal(bytes) })
        let path = Self.escaped("\(bucketPath)/\(key ?? "")", keepingSlashes: true)
        let parameters = query.sorted { $0.key < $1.key }.map { "\($0)=\(Self.escaped($1))" }.joined(separator: "&")
        let time = now.formatted(Date.ISO8601FormatStyle(dateSeparator: .omitted, timeSeparator: .omitted))
        var headers = [("host", authority), ("x-amz-content-sha256", hex(digest)), ("x-amz-date", time)]
        if let token { headers.append(("x-amz-security-token", token)) }
        let names = headers.map(\.0).joined(separator: ";")
        let canonical = [method, path, parameters, headers.map { "\($0):\($1)\n" }.joined(), names, hex(digest)]
        let scope = [String(time.prefix(8)), region, "s3", "aws4_request"]
        let signed = [
            "AWS4-HMAC-SHA256", time, scope.joined(separator: "/"),
            hex(sha.hash(Array(canonical.joined(separator: "\n").utf8))),
        ]
        let signature = (scope + [signed.joined(separator: "\n")]).reduce(Array("AWS4\(secret)".utf8)) {
            sha.sign(Array($1.utf8), key: $0)
        }
        let authorization =
            "AWS4-HMAC-SHA256 Credential=\(keyID)/\(signed[2]),SignedHeaders=\(names),Signature=\(hex(signature))"
        return (
            "\(scheme)://\(authority)\(path)\(parameters.isEmpty ? "" : "?")\(parameters)",
            headers + [("authorization", authorization)]
        )
    }

    /// AWS's `UriEncode`, which leaves out fewer characters than that of URLs.
    private static func escaped(_ text: String, keepingSlashes: Bool = false) -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain =
                character.isASCII && (character.isLetter || character.isNumber || "-._~".contains(character))
                || keepingSlashes && character == "/"
            return isPlain ? String(character) : "%" + InspectionText.hexadecimal([byte]).uppercased()
        }.joined()
    }
}
