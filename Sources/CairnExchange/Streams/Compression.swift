import CZlib
import CZstd

/// The compressions of files. Both let whole compressed pieces follow each other, and read that as one stream.
package enum Compression: String, CaseIterable, Sendable {
    case gzip
    case zstd

    /// The one that the extension of a file's name announces.
    package init?(path: String) {
        let name = path.lowercased()
        if name.hasSuffix(".gz") { self = .gzip } else if name.hasSuffix(".zst") { self = .zstd } else { return nil }
    }

    /// The one whose magic number the bytes begin with (RFC 1952 and RFC 8878).
    package init?(beginning bytes: ArraySlice<UInt8>) {
        if bytes.starts(with: [0x1F, 0x8B, 0x08]) {
            self = .gzip
        } else if bytes.starts(with: [0x28, 0xB5, 0x2F, 0xFD]) {
            self = .zstd
        } else {
            return nil
        }
    }

    /// zlib's window of 32 KiB, and 16 for gzip's header and trailer.
    static let gzipWindowBits: Int32 = 15 + 16

    /// One gzip member or zstd frame, with a checksum.
    ///
    /// - Parameter level: from 1, the fastest; nil for the library's default.
    package func compress(_ bytes: [UInt8], level: Int32? = nil) -> [UInt8] {
        self == .gzip
            ? Self.deflated(bytes, level ?? Z_DEFAULT_COMPRESSION) : Self.zstdFrame(bytes, level ?? ZSTD_CLEVEL_DEFAULT)
    }

    // Safety: in both, the library is told the sizes of the two buffers, and has them only within the closures.
    private static func deflated(_ bytes: [UInt8], _ level: Int32) -> [UInt8] {
        var stream = unsafe z_stream()
        return unsafe withUnsafeMutablePointer(to: &stream) { stream in
            let status = unsafe deflateInit2_(
                stream, level, Z_DEFLATED, gzipWindowBits, 8, Z_DEFAULT_STRATEGY, ZLIB_VERSION,
                Int32(unsafe MemoryLayout<z_stream>.size))
            precondition(status == Z_OK, "deflateInit2: \(status)")
            defer { unsafe deflateEnd(stream) }
            let capacity = Int(unsafe deflateBound(stream, uLong(bytes.count)))
            return unsafe [UInt8](unsafeUninitializedCapacity: capacity) { output, count in
                unsafe bytes.withUnsafeBufferPointer { input in
                    unsafe stream.pointee.point(from: input, to: output)
                    let status = unsafe deflate(stream, Z_FINISH)
                    precondition(status == Z_STREAM_END, "deflate: \(status)")
                }
                count = Int(unsafe stream.pointee.total_out)
            }
        }
    }

    private static func zstdFrame(_ bytes: [UInt8], _ level: Int32) -> [UInt8] {
        let context = unsafe ZSTD_createCCtx()
        defer { unsafe ZSTD_freeCCtx(context) }
        unsafe ZSTD_CCtx_setParameter(context, ZSTD_c_checksumFlag, 1)
        unsafe ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, level)
        return unsafe [UInt8](unsafeUninitializedCapacity: ZSTD_compressBound(bytes.count)) { output, count in
            let result = unsafe ZSTD_compress2(context, output.baseAddress, output.count, bytes, bytes.count)
            precondition(ZSTD_isError(result) == 0, "ZSTD_compress2: \(result)")
            count = result
        }
    }
}

extension z_stream {
    /// Says what zlib is to read and where it is to write. It does not change its input.
    mutating func point(from input: UnsafeBufferPointer<UInt8>, to output: UnsafeMutableBufferPointer<UInt8>) {
        unsafe (next_in, avail_in) = (UnsafeMutablePointer(mutating: input.baseAddress), uInt(input.count))
        unsafe (next_out, avail_out) = (output.baseAddress, uInt(output.count))
    }
}
