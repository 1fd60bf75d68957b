import CairnBSON

/// The distinct elements of arrays under a collation, counted as they come (``Growth``).
struct ValueSet {
    private let collation: Collation?
    /// As they are compared.
    private var keys: Set<Value> = []
    private var growth = Growth()

    init(_ collation: Collation?) { self.collation = collation }

    init(of array: BSONArray, _ collation: Collation?) throws(QueryError) {
        self.init(collation)
        growth.work(on: array.document.byteCount)
        for element in array { _ = try insert(element) }
    }

    var count: Int { keys.count }

    mutating func insert(_ array: BSONArray, appendingNewTo list: inout [Value]) throws(QueryError) {
        growth.work(on: array.document.byteCount)
        for element in array where try insert(element) {
            try growth.keep(Growth.bytesOfElement)
            list.append(element)
        }
    }

    private mutating func insert(_ element: Value) throws(QueryError) -> Bool {
        try WorkMeter.count(4)
        let folded = collation?.folded(element)
        guard keys.insert(folded ?? element).inserted else { return false }
        try growth.keep(Growth.bytesOfMember + (folded.map(MemorySize.of) ?? 0))
        return true
    }

    /// Those of `elements` that it has.
    func members(among elements: [Value]) throws(QueryError) -> [Value] {
        var members: [Value] = []
        for element in elements {
            try WorkMeter.pass(4)
            if keys.contains(collation?.folded(element) ?? element) { members.append(element) }
        }
        return members
    }

    func isSubset(of other: ValueSet) throws(QueryError) -> Bool {
        for key in keys {
            try WorkMeter.pass(2)
            if !other.keys.contains(key) { return false }
        }
        return true
    }

    /// The result of the operator that it serves.
    mutating func array(of elements: [Value]) throws(QueryError) -> Value { try growth.array(of: elements) }
}
