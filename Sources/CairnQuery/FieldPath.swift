import CairnBSON

/// A dotted path such as `items.0.price`, taken apart once so that documents can be asked for it many times.
///
/// Paths are compared as paths and never by their ``string``: to `String` a composed and a decomposed "é" are one, and
/// to a document they are two fields.
///
/// - Invariant: one component at least.
public struct FieldPath: Sendable, Hashable, Comparable, CustomStringConvertible {
    package struct Component: Sendable, Hashable {
        package let name: BSONString
        /// The array position the name spells (`0`, `17`; not `00` or `+1`), when it does.
        package let index: Int?

        init(_ name: Substring) {
            self.name = BSONString(name)
            index = Self.arrayIndex(name)
        }

        private static func arrayIndex(_ name: Substring) -> Int? {
            let digits = name.utf8
            guard let first = digits.first, digits.count <= 10, first != 0x30 || digits.count == 1,
                digits.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 })
            else { return nil }
            return Int(name)
        }
    }

    static let depthMax = 200

    package static let id = FieldPath(unchecked: "_id")

    package let components: [Component]
    package let string: String

    /// For a path that was checked before, or that is only compared with others.
    package init(unchecked string: String) {
        self.string = string
        components = Self.parts(of: string).map(Component.init)
    }

    /// - Throws: code 40352 for no text, 15998 for an empty component, 15 when it has too many.
    init(_ string: String) throws(QueryError) {
        try Self.checkBytes(string)
        self.string = string
        var components: [Component] = []
        for part in Self.parts(of: string) {
            guard !part.isEmpty else {
                throw QueryError(
                    string.isEmpty ? ErrorCode(40352) : .emptyFieldPathComponent,
                    string.isEmpty
                        ? "FieldPath cannot be constructed with empty string"
                        : "FieldPath field names may not be empty strings: '\(string)'")
            }
            components.append(Component(part))
        }
        guard components.count <= Self.depthMax else {
            throw QueryError(.overflow, "FieldPath is too long")
        }
        self.components = components
    }

    /// What stands between the dots. Most paths have none.
    /// Of too many parts, the first that is too much has all the rest.
    static func parts(of path: String) -> [Substring] {
        guard path.utf8.contains(UInt8(ascii: ".")) else { return [path[...]] }
        return path.splitAtDots(maxSplits: depthMax)
    }

    /// A path as filters take it: an empty component is a field with an empty name there.
    init(lenient string: String) throws(QueryError) {
        try Self.checkBytes(string)
        self.init(unchecked: string)
        guard components.count <= Self.depthMax else {
            throw QueryError(.overflow, "FieldPath is too long")
        }
    }

    /// A zero byte would end the name where BSON writes it.
    private static func checkBytes(_ string: String) throws(QueryError) {
        guard !string.utf8.contains(0) else {
            throw QueryError(ErrorCode(16411), "FieldPath field names may not contain null bytes.")
        }
    }

    public var description: String { string }

    public static func == (left: FieldPath, right: FieldPath) -> Bool { left.string.hasBytes(of: right.string) }

    public static func < (left: FieldPath, right: FieldPath) -> Bool {
        left.string.utf8.lexicographicallyPrecedes(right.string.utf8)
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(string) }

    package var head: BSONString { components[0].name }

    /// Whether one of its names may mean a position in an array.
    package var hasPosition: Bool { components.contains { $0.index != nil } }

    /// Whether it is the other path, or leads through it.
    package func starts(with other: FieldPath) -> Bool { components.starts(with: other.components) }

    /// Whether one of the two leads through the other.
    func overlaps(_ other: FieldPath) -> Bool { starts(with: other) || other.starts(with: self) }

    /// The value that expressions see: through arrays, the array of what the elements' documents hold there; numeric
    /// components mean nothing special. Nil is missing.
    func value(in document: Document, from start: Int = 0) throws(QueryError) -> Value? {
        guard let value = try document.metered(components[start].name) else { return nil }
        return start + 1 == components.count ? value : try descend(into: value, from: start + 1)
    }

    /// The value at the components from `start` on, inside `value`.
    func descend(into value: Value, from start: Int) throws(QueryError) -> Value? {
        if start == components.count { return value }
        switch value {
        case .document(let document): return try self.value(in: document, from: start)
        case .array(let array):
            var found = ArrayBuilder()
            // An array in the array is not looked into.
            for element in array {
                try WorkMeter.pass(2)
                if case .document(let document) = element, let value = try self.value(in: document, from: start) {
                    found.append(value)
                }
            }
            try WorkMeter.pass(found.byteCount >> 6)
            return .array(found.finish())
        default: return nil
        }
    }

    /// What a walk that does not look into arrays meets.
    enum Plain {
        /// - Parameter at: where in the document the element begins that the path leads through first.
        case value(Value, at: Int)
        case missing
        case array
    }

    /// The value at the path when no array lies on it, the leaf included. O(elements on the way), no allocation.
    @inline(__always)
    func plainValue(in document: Document) -> Plain {
        guard let (first, position) = document.located(components[0].name) else { return .missing }
        var value = first
        var index = 1
        while true {
            switch value {
            case .array: return .array
            case .document(let inner) where index < components.count:
                guard let next = inner[components[index].name] else { return .missing }
                value = next
                index += 1
            default: return index == components.count ? .value(value, at: position) : .missing
            }
        }
    }

    /// The value at the path where an array is a document like others, with its positions as names.
    func literalValue(in value: Value) -> Value? {
        components.reduce(Value?.some(value)) { ($0?.asDocument ?? $0?.asArray?.document)?[$1.name] }
    }

    /// Every value at the path, through arrays on the way, as joins follow it: an array at the end stands for its elements, and a number
    /// behind an array is a position in it.
    ///
    /// - Parameter withArrays: whether an array at the end stands for itself too, as in a filter.
    func allValues(in document: Document, withArrays: Bool = false) -> [Value] {
        var values: [Value] = []
        forEachLeaf(in: document) { value in
            if case .array(let array) = value { values += array }
            if withArrays || value.type != .array { values.append(value) }
        }
        return values
    }

    /// As ``allValues(in:withArrays:)``, but an array at the end is one value.
    func leaves(in document: Document) -> [Value] {
        var values: [Value] = []
        forEachLeaf(in: document) { values.append($0) }
        return values
    }

    private func forEachLeaf(in document: Document, _ take: (Value) -> Void) {
        func visit(_ document: Document, _ start: Int) {
            guard var value = document[components[start].name] else { return }
            var index = start + 1
            while index < components.count, case .array(let array) = value, let position = components[index].index {
                guard let element = array[position] else { return }
                value = element
                index += 1
            }
            if index == components.count { return take(value) }
            switch value {
            case .document(let inner): visit(inner, index)
            case .array(let array): for case .document(let inner) in array { visit(inner, index) }
            default: break
            }
        }
        visit(document, 0)
    }
}
