import CairnFiles
import CairnProtocol

/// What a request to cut a node off from its peers has to show: the contents of a file that only its owner can read.
struct PartitionSecret: Sendable {
    /// The time that a comparison of digests takes tells nothing of the secret, or of its length.
    private let digest: [UInt8]

    init(file path: String) throws(ConfigurationError) {
        let bytes = (try? PosixFileSystem().contents(of: path, limit: 4096)) ?? []
        let secret = bytes.filter { (0x21...0x7E).contains($0) }
        guard secret.count >= 32, !isReadableByAll(path) else {
            throw ConfigurationError(
                key: "CAIRN_PARTITION_SECRET_FILE",
                problem:
                    "\(path) cannot be read, has fewer than 32 characters, or every user of the machine can read it",
                fix: "fill it with 'cairn key generate', and run chmod 600 on it")
        }
        digest = Digest.of(ArraySlice("Bearer ".utf8) + secret)
    }

    /// - Parameter authorization: the header of that name.
    func isShown(in authorization: String?) -> Bool { Digest.of(ArraySlice((authorization ?? "").utf8)) == digest }
}
