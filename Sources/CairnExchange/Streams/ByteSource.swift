import SystemPackage

/// Bytes that come in pieces: a file, or a filter over another source.
package protocol ByteSource: AnyObject {
    /// The next piece, which is never empty; nil at the end.
    func read() throws(ExchangeError) -> [UInt8]?
}

/// A file or a pipe, read from where its descriptor stands.
package final class FileSource: ByteSource {
    static let pieceBytes = 256 << 10

    /// Bytes read so far.
    package private(set) var offset: UInt64 = 0
    private let descriptor: FileDescriptor

    package init(_ descriptor: FileDescriptor) { self.descriptor = descriptor }

    package func read() throws(ExchangeError) -> [UInt8]? {
        do {
            // Safety: the array keeps only as many bytes as the call has filled.
            let piece = try unsafe [UInt8](unsafeUninitializedCapacity: Self.pieceBytes) { buffer, count in
                count = try unsafe descriptor.read(into: UnsafeMutableRawBufferPointer(buffer))
            }
            offset += UInt64(piece.count)
            return piece.isEmpty ? nil : piece
        } catch {
            throw ExchangeError("it cannot be read: \(error)")
        }
    }
}

/// Bytes that are in memory, given out in pieces of one size.
package final class MemorySource: ByteSource {
    private var rest: ArraySlice<UInt8>
    private let pieceBytes: Int

    package init(_ bytes: ArraySlice<UInt8>, pieceBytes: Int = .max) { (rest, self.pieceBytes) = (bytes, pieceBytes) }

    package func read() -> [UInt8]? {
        defer { rest = rest.dropFirst(pieceBytes) }
        return rest.isEmpty ? nil : Array(rest.prefix(pieceBytes))
    }
}
