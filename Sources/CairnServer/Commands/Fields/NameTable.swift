import CairnBSON

/// A fixed set of short names, each with a value.
///
/// Every field of every command is looked up in one. A dictionary would spend more on its hash, which guards against
/// keys that clients choose, than this does on the whole look-up; here clients choose no key.
struct NameTable<Value: Sendable>: Sendable {
    private var buckets: [[(name: BSONString, value: Value)]] = Array(repeating: [], count: 64)

    /// - Precondition: no name occurs twice.
    init(_ entries: some Sequence<(String, Value)>) {
        for (text, value) in entries {
            let name = BSONString(text)
            precondition(self[name] == nil, "'\(text)' is declared twice")
            buckets[Self.bucket(of: name)].append((name, value))
        }
    }

    subscript(name: BSONString) -> Value? {
        let bucket = Self.bucket(of: name)
        for place in buckets[bucket].indices where buckets[bucket][place].name == name {
            return buckets[bucket][place].value
        }
        return nil
    }

    /// A number below 64.
    static func bucket(of name: BSONString) -> Int {
        (name.utf8.count &* 7 &+ Int(name.utf8.first ?? 0) &+ Int(name.utf8.last ?? 0) &* 3) & 63
    }
}
