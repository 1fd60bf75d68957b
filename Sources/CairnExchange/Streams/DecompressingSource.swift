import CZlib
import CZstd

/// Another source's bytes, decompressed if they begin as gzip or zstd does. Memory does not depend on the ratio.
package final class DecompressingSource: ByteSource {
    private var input: ReadBuffer
    private let decompressor: (any Decompressor)?
    private var isBetweenFrames = true

    package init(_ source: any ByteSource) throws(ExchangeError) {
        input = ReadBuffer(source)
        try input.fill(to: 4)
        switch Compression(beginning: input.unconsumed) {
        case .gzip: decompressor = Inflater()
        case .zstd: decompressor = ZstdDecompressor()
        case nil: decompressor = nil
        }
    }

    package func read() throws(ExchangeError) -> [UInt8]? {
        while true {
            try input.fill(to: 1)
            let isDry = input.unconsumed.isEmpty
            if isDry, isBetweenFrames { return nil }
            guard let decompressor else {
                defer { input.position = input.bytes.count }
                return input.bytes
            }
            var output = [UInt8](repeating: 0, count: FileSource.pieceBytes)
            // Safety: the decompressor has the two buffers only within the call.
            let step = unsafe input.unconsumed.withUnsafeBufferPointer { bytes in
                unsafe output.withUnsafeMutableBufferPointer { unsafe decompressor.step(from: bytes, to: $0) }
            }
            if let damage = step.damage { throw ExchangeError("the compressed data is damaged: \(damage)") }
            input.position += step.read
            isBetweenFrames = step.endsFrame
            output.removeLast(output.count - step.written)
            if !output.isEmpty { return output }
            if isDry, !step.endsFrame { throw ExchangeError("the compressed data ends too early; the file is cut off") }
        }
    }
}

private struct DecompressionStep {
    let read: Int
    let written: Int
    let endsFrame: Bool
    let damage: String?
}

private protocol Decompressor: AnyObject {
    func step(from input: UnsafeBufferPointer<UInt8>, to output: UnsafeMutableBufferPointer<UInt8>) -> DecompressionStep
}

@safe
private final class Inflater: Decompressor {
    // Safety: zlib keeps the address of its stream, so that is allocated, and lives as long as this object.
    private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)

    init() {
        unsafe stream.initialize(to: z_stream())
        let status = unsafe inflateInit2_(
            stream, Compression.gzipWindowBits, ZLIB_VERSION, Int32(unsafe MemoryLayout<z_stream>.size))
        precondition(status == Z_OK, "inflateInit2: \(status)")
    }

    deinit {
        unsafe inflateEnd(stream)
        unsafe stream.deallocate()
    }

    func step(from input: UnsafeBufferPointer<UInt8>, to output: UnsafeMutableBufferPointer<UInt8>) -> DecompressionStep
    {
        unsafe stream.pointee.point(from: input, to: output)
        let status = unsafe inflate(stream, Z_NO_FLUSH)
        defer { if status == Z_STREAM_END { unsafe inflateReset(stream) } }
        let isSound = [Z_OK, Z_STREAM_END, Z_BUF_ERROR].contains(status)
        return unsafe DecompressionStep(
            read: input.count - Int(stream.pointee.avail_in), written: output.count - Int(stream.pointee.avail_out),
            endsFrame: status == Z_STREAM_END,
            damage: isSound
                ? nil : String(cString: stream.pointee.msg.map { unsafe UnsafePointer($0) } ?? zError(status)))
    }
}

@safe
private final class ZstdDecompressor: Decompressor {
    private let context = unsafe ZSTD_createDCtx()

    deinit { unsafe ZSTD_freeDCtx(context) }

    func step(from input: UnsafeBufferPointer<UInt8>, to output: UnsafeMutableBufferPointer<UInt8>) -> DecompressionStep
    {
        var source = unsafe ZSTD_inBuffer(src: input.baseAddress, size: input.count, pos: 0)
        var target = unsafe ZSTD_outBuffer(dst: output.baseAddress, size: output.count, pos: 0)
        let result = unsafe ZSTD_decompressStream(context, &target, &source)
        return unsafe DecompressionStep(
            read: source.pos, written: target.pos, endsFrame: result == 0,
            damage: ZSTD_isError(result) == 0 ? nil : String(cString: ZSTD_getErrorName(result)))
    }
}
