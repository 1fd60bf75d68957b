public import CairnBSON

/// Something that a node's settings do for the data, and that a cluster can require of all its nodes.
public enum Protection: String, CaseIterable, Hashable, Sendable {
    /// Clients have to log in.
    case users
    /// Clients have to use TLS.
    case tls
    /// Peers have to use TLS.
    case peers
    /// The folder is encrypted.
    case encryption
}

extension Set<Protection> {
    /// In the order of their declaration.
    public var inOrder: [Protection] { Protection.allCases.filter(contains) }

    /// An array of their names.
    public var value: Value { .array(BSONArray(inOrder.map { .text($0.rawValue) })) }

    /// Reads what ``value`` wrote, and passes over what names none.
    public init(named value: Value?) {
        self.init((value?.asArray ?? []).compactMap { $0.stringValue.flatMap(Protection.init(rawValue:)) })
    }
}

/// What a cluster requires of its nodes. Any node routes to all data, so the weakest one decides how safe that is.
///
/// A protection is required from the moment when all nodes have it, so a cluster is closed node by node and nobody has
/// to remember a last step. Only an operator lowers it.
///
/// - Invariant: no protection is both required and lowered.
public struct Requirements: Hashable, Sendable {
    public internal(set) var required: Set<Protection> = []
    /// Those that an operator has given up and that all nodes still have. They must not be required again before a node
    /// has had the chance to start without them.
    public internal(set) var lowered: Set<Protection> = []

    /// What a node with these protections lacks.
    public func unmet(by protections: Set<Protection>) -> [Protection] { required.subtracting(protections).inOrder }

    mutating func observe(_ common: Set<Protection>) {
        lowered.formIntersection(common)
        required.formUnion(common.subtracting(lowered))
    }

    mutating func lower(_ protections: Set<Protection>) {
        lowered = protections
        required.subtract(protections)
    }
}
