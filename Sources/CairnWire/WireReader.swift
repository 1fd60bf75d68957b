import CairnBase

/// Reads the fields of a message.
typealias WireReader = BasicByteReader<ArraySlice<UInt8>, WireError>

extension WireError: ByteReadingError {
    @usableFromInline
    package init(fault: ByteFault) { self = .truncated }
}

extension WireReader {
    /// Takes a NUL-terminated string, without the NUL.
    mutating func cString() throws(WireError) -> String {
        let text = try slice(count: rest.prefix { $0 != 0 }.count + 1)
        return String(decoding: text.dropLast(), as: UTF8.self)
    }
}
