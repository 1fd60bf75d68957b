import CairnBSON

// What takes no time on a usual document and long on a wide one, counted as a pass (`WorkMeter.pass`).

extension Document {
    /// In a shorter document, the search for a name is not counted.
    static var meteredBytesMin: Int { 1 << 10 }

    /// The value of the first element of that name.
    @inline(__always)
    func metered(_ name: BSONString) throws(QueryError) -> Value? {
        byteCount < Self.meteredBytesMin ? self[name] : try meteredInWide(name)
    }

    @inline(never)
    private func meteredInWide(_ name: BSONString) throws(QueryError) -> Value? {
        var passed = 0
        let value = value(named: name, passing: &passed)
        if passed >= 64 { try WorkMeter.pass(passed >> 2) }
        return value
    }
}

extension WorkMeter {
    /// Counts, beforehand, the hashing or comparing of a whole value, which cannot stop half way.
    @inline(__always)
    static func pass(over value: Value?, under collation: Collation? = nil) throws(QueryError) {
        let hasKeys = collation != nil
        switch value {
        case .document(let document)?: try pass(document.byteCount >> (hasKeys ? 0 : 2))
        case .array(let array)?: try pass(array.document.byteCount >> (hasKeys ? 0 : 2))
        case .string(let text)? where hasKeys: try pass(8 + text.utf8.count >> 2)
        default: break
        }
    }

    /// Counts, beforehand, the making of a key for each value that a path may lead to.
    static func pass(keysAt path: FieldPath, in document: Document) throws(QueryError) {
        var inner = document
        for component in path.components {
            switch try inner.metered(component.name) {
            case .document(let next)?: inner = next
            case .array(let array)?: return try pass(array.document.byteCount)
            default: return
            }
        }
    }
}

extension Value {
    /// What stands for the value in a set.
    func meteredKey(under collation: Collation?) throws(QueryError) -> Value {
        try WorkMeter.pass(8)
        try WorkMeter.pass(over: self, under: collation)
        return collation?.folded(self) ?? self
    }
}
