/// The number of a node (a process with a data directory), the same in every group it takes part in.
public struct NodeID: RawRepresentable, Hashable, Comparable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64
    @inlinable public init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable public init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable public static func < (left: NodeID, right: NodeID) -> Bool { left.rawValue < right.rawValue }
    @inlinable public func _rawHashValue(seed: Int) -> Int { SerialNumber.hash(rawValue, seed: seed) }
    public var description: String { "n\(rawValue)" }
}
