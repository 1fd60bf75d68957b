import CairnBSON

/// A read apart from its constants: the collection, the operation and the names in its body. Reads of one shape
/// mostly take about as long. Two shapes may be taken for one, so nothing but speed may depend on it.
package struct ReadShape: Hashable, Sendable {
    private var hash: UInt64

    /// - Complexity: O(fields), of which a list of values is one.
    package init(_ request: GroupRequest) {
        hash = UInt64(request.collection.rawValue) << 8 | UInt64(request.operation.rawValue)
        add(request.body)
    }

    private mutating func add(_ document: Document) {
        for element in document {
            for byte in element.name.utf8 { hash = (hash ^ UInt64(byte)) &* Self.fnvPrime }
            switch element.value {
            case .document(let inner): add(inner)
            case .array(let list):
                for value in list {
                    guard case .document(let inner) = value else { break }
                    add(inner)
                }
            default: break
            }
        }
    }

    private static let fnvPrime: UInt64 = 0x100_0000_01B3
}
