import CairnBase

/// Tests name groups by number. The product does not, so that no other number is taken for a group.
extension GroupID: ExpressibleByIntegerLiteral {
    public init(integerLiteral number: UInt32) { self.init(rawValue: number) }
}
