import CairnBSON

/// Reads Extended JSON: a document in each line, one array of documents, or documents that span lines.
///
/// In lines a broken record is rejected and the next line read. The other layouts are cut by their brackets, so a
/// record whose brackets or quotes do not close ends the reading.
package struct JSONReader: RecordReader {
    private enum Layout { case lines, sequence, array }

    private var buffer: ReadBuffer
    private var layout: Layout?
    private var line = 1
    /// True between an element of the array and its comma.
    private var expectsComma = false

    /// - Parameter source: gives valid UTF-8.
    package init(_ source: any ByteSource) { buffer = ReadBuffer(source) }

    package mutating func next() throws(ExchangeError) -> Record? {
        while let byte = try skipWhitespace() {
            switch (layout, Unicode.Scalar(byte)) {
            case (nil, "["), (.sequence, "["):
                (layout, expectsComma) = (.array, false)
            case (nil, _):
                layout = beginsWithLines() ? .lines : .sequence
                continue
            case (.array, "]"): layout = .sequence
            case (.array, ",") where expectsComma: expectsComma = false
            case (.array, _) where expectsComma: throw ExchangeError(line: line, "expected a comma or ] in the array")
            default:
                expectsComma = true
                return try readRecord()
            }
            buffer.position += 1
        }
        guard layout != .array else { throw ExchangeError(line: line, "the array does not end; the file is cut off") }
        return nil
    }

    /// The next byte that is no whitespace, which stays unconsumed.
    private mutating func skipWhitespace() throws(ExchangeError) -> UInt8? {
        while true {
            try buffer.fill(to: 1)
            guard let byte = buffer.unconsumed.first else { return nil }
            guard ASCII.isWhitespace(byte) else { return byte }
            if byte == ASCII.lineFeed { line += 1 }
            buffer.position += 1
        }
    }

    /// Whether the second line begins a document of its own, and does not go on with that of the first.
    private mutating func beginsWithLines() -> Bool {
        buffer.lookAhead(1 << 20)
        let lines = buffer.unconsumed.lazy.split(maxSplits: 1, whereSeparator: ASCII.isLineEnd)
        guard lines.count == 2, let last = lines[0].last(where: { !ASCII.isWhitespace($0) }) else { return false }
        return !"{[:,".utf8.contains(last) && lines[1].first { !ASCII.isWhitespace($0) } == UInt8(ascii: "{")
    }

    private mutating func readRecord() throws(ExchangeError) -> Record {
        while true {
            let end = layout == .lines ? buffer.unconsumed.firstIndex(where: ASCII.isLineEnd) : try endOfValue()
            if end == nil, !buffer.isAtEnd {
                try buffer.extend(line: line)
                continue
            }
            let text = buffer.bytes[buffer.position..<(end ?? buffer.bytes.count)]
            defer {
                buffer.position = text.endIndex
                if layout != .lines { line += text.count { $0 == ASCII.lineFeed } }
            }
            return Record(line: line, content: Self.parse(text), text: text)
        }
    }

    /// Where the value ends that begins at the buffer's position; nil if that is not in the buffer.
    private func endOfValue() throws(ExchangeError) -> Int? {
        let bytes = buffer.bytes
        var (depth, isInString, isEscaped) = (0, false, false)
        for index in buffer.position..<bytes.count {
            switch (isInString, Unicode.Scalar(bytes[index])) {
            case (true, "\n"): throw ExchangeError(line: line, "a string of this record has no closing quote")
            case (true, _) where isEscaped: isEscaped = false
            case (true, "\\"): isEscaped = true
            case (_, "\""): isInString.toggle()
            case (false, "{"), (false, "["): depth += 1
            case (false, ",") where depth == 0, (false, "]") where depth == 0, (false, "\n") where depth == 0:
                return max(index, buffer.position + 1)
            case (false, "}"), (false, "]"):
                depth -= 1
                if depth <= 0 { return index + 1 }
            default: break
            }
        }
        guard buffer.isAtEnd, depth > 0, bytes[buffer.position...].dropLast().contains(ASCII.lineFeed) else {
            return nil
        }
        throw ExchangeError(line: line, "the brackets of this record do not close before the file ends")
    }

    private static func parse(_ text: ArraySlice<UInt8>) -> Record.Content {
        do {
            let value = try ExtendedJSON.value(ofEitherVersion: text)
            return value.asDocument.map { .document($0) } ?? .rejected(reason: "it is no document in braces")
        } catch {
            let rest = String(decoding: text.dropFirst(error.offset).prefix(20), as: UTF8.self)
            return .rejected(reason: "it is no JSON: \(error.message)\(rest.isEmpty ? "" : " at \(rest.quoted)")")
        }
    }
}
