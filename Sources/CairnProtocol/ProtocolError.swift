/// Bytes or a document that do not decode. Nothing was changed because of them.
public struct ProtocolError: Error, Sendable, CustomStringConvertible {
    /// Which part is wrong, and how.
    public let message: String

    public init(_ message: String) { self.message = message }

    public var description: String { "malformed: \(message)" }
}
