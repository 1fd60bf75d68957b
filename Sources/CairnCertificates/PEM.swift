import Foundation

/// The blocks of a file in PEM, whatever its line ends are and whatever stands between them.
package struct PEM: Sendable {
    private var all: [(label: String, der: [UInt8])] = []

    /// - Throws: for a block that has no end, as in a file that is still being written, and for a file that is no text.
    package init(_ bytes: [UInt8]) throws(CertificateError) {
        guard !bytes.contains(0) else {
            throw CertificateError("it is not PEM in ASCII; convert DER, PKCS #12 or UTF-16 first")
        }
        var open: (label: Substring, text: String)?
        for whole in String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline) {
            let line = whole.filter { $0 != "\u{FEFF}" }.trimmingCharacters(in: .whitespaces)
            if let block = open, line == "-----END \(block.label)-----" {
                guard !block.label.hasPrefix("ENCRYPTED"), !block.text.contains("ENCRYPTED") else {
                    throw CertificateError(
                        "its key has a passphrase; write it without one, for its owner alone to read")
                }
                guard let der = Data(base64Encoded: block.text) else {
                    throw CertificateError("its \(block.label) is damaged")
                }
                all.append((String(block.label), Array(der)))
                open = nil
            } else if open != nil {
                open?.text += line
            } else if line.hasPrefix("-----") {
                open = (line.dropFirst("-----BEGIN ".count).dropLast("-----".count), "")
            }
        }
        guard open == nil else { throw CertificateError("it ends in the middle of a block") }
    }

    package init(file path: String) throws(CertificateError) {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw CertificateError("\(path) cannot be read")
        }
        do { try self.init(Array(data)) } catch { throw CertificateError("\(path): \(error)") }
    }

    package func blocks(_ label: String) -> [[UInt8]] { all.filter { $0.label == label }.map(\.der) }

    /// The first private key, as PEM of its own.
    package var privateKey: String? {
        guard let (label, der) = all.first(where: { $0.label.hasSuffix("PRIVATE KEY") }) else { return nil }
        let lines = Data(der).base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
        return "-----BEGIN \(label)-----\n\(lines.trimmingCharacters(in: .newlines))\n-----END \(label)-----"
    }
}
