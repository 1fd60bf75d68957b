/// The part of a source that a parser has not consumed yet.
///
/// A parser that meets the end of ``bytes`` within a record calls ``extend(line:)`` and begins that record anew. Each
/// call at least doubles the unconsumed part, so a long record is scanned twice over at most.
struct ReadBuffer {
    /// The largest document is 16 MiB, and escapes make its text a few times as long.
    static let recordBytesMax = 128 << 20

    private(set) var bytes: [UInt8] = []
    /// Where the unconsumed part begins.
    var position = 0
    /// True once ``bytes`` end where the source does.
    private(set) var isAtEnd = false
    private let source: any ByteSource
    /// What the source has thrown behind good bytes. Their records are given out first.
    private var failure: ExchangeError?

    init(_ source: any ByteSource) { self.source = source }

    var unconsumed: ArraySlice<UInt8> { bytes[position...] }

    /// Drops what is consumed and reads on. Positions in ``bytes`` are void afterwards.
    ///
    /// - Parameter line: where the record begins that needs more, for the message if it is too long.
    mutating func extend(line: Int?) throws(ExchangeError) {
        if let failure { throw failure }
        let kept = unconsumed.count
        guard kept <= Self.recordBytesMax else {
            throw ExchangeError(
                line: line, "the record does not end within \(Self.recordBytesMax >> 20) MiB; look for an open quote")
        }
        (bytes, position) = (Array(unconsumed), 0)
        do {
            repeat {
                guard let piece = try source.read() else { return isAtEnd = true }
                bytes += piece
            } while bytes.count < 2 * kept
        } catch {
            failure = error
        }
    }

    /// Reads on until so many bytes are unconsumed, or the source ends.
    mutating func fill(to count: Int) throws(ExchangeError) {
        while unconsumed.count < count, !isAtEnd { try extend(line: nil) }
    }

    /// Like ``fill(to:)`` for a look ahead. An error is left for when the parser gets that far.
    mutating func lookAhead(_ count: Int) { try? fill(to: count) }
}
