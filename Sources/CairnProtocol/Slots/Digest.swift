import COpenSSL

/// SHA-256, for what has to tell bytes apart that users choose.
package enum Digest {
    static let byteCount = 32

    package static func of(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: byteCount)
        // Safety: it reads the buffer's bytes and writes 32.
        let isMade = unsafe bytes.withUnsafeBufferPointer { unsafe SHA256($0.baseAddress, $0.count, &digest) != nil }
        precondition(isMade, "OpenSSL has no SHA-256")
        return digest
    }
}
