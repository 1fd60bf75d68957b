import CairnBSON
import CairnQuery

/// Makes of an index entry a document that has what a query looks at, so that the real one need not be looked up.
struct Covering: Sendable {
    private let index: IndexState
    /// For each field of the index, whether the query looks at it.
    private let isWanted: [Bool]
    private let wantsID: Bool

    /// - Parameter needs: the paths that the query looks at.
    /// - Returns: nil when the index does not have them all, or may have several entries of a document.
    init?(_ index: IndexState, needs: Set<FieldPath>) {
        guard !index.isMultikey, index.extractor.traits.hasEveryDocument else { return nil }
        var isWanted = [Bool](repeating: false, count: index.paths.count)
        var roots: Set<BSONString> = []
        for need in needs where !need.starts(with: .id) {
            // An entry tells of values that are no containers: nothing is below them.
            let field = index.paths.firstIndex { need.starts(with: $0) }
            guard let field, index.extractor.holdsValue(inField: field) else { return nil }
            // The order of two fields within one document is not kept.
            guard isWanted[field] || roots.insert(index.paths[field].head).inserted else { return nil }
            isWanted[field] = true
        }
        self.index = index
        self.isWanted = isWanted
        wantsID = needs.contains { $0.starts(with: .id) }
    }

    /// - Returns: nil when the entry does not tell all that is wanted.
    func document(key: ArraySlice<UInt8>, value: ArraySlice<UInt8>) -> Document? {
        guard !value.isEmpty else { return nil }
        var rest = key.dropFirst(KeySpace.prefixBytes)
        var found = [Value?](repeating: nil, count: isWanted.count)
        for field in isWanted.indices {
            let isDescending = index.descending[field]
            guard isWanted[field] else {
                guard let length = KeyEncoding.skip(rest, descending: isDescending) else { return nil }
                rest = rest.dropFirst(length)
                continue
            }
            guard let (decoded, length) = KeyEncoding.decode(rest, descending: isDescending) else { return nil }
            rest = rest.dropFirst(length)
            let form = EntryValue.form(at: field + 1, in: value)
            if form == .missing { continue }
            guard let known = form.value(of: decoded) else { return nil }
            found[field] = known
        }
        var builder = DocumentBuilder(capacity: 64)
        if wantsID {
            // Behind the fields come the record's head and the `_id`.
            guard let head = rest.first.map(KeySpace.headBytes(beginningWith:)),
                let (decoded, _) = KeyEncoding.decode(rest.dropFirst(head)),
                let id = EntryValue.form(at: 0, in: value).value(of: decoded)
            else { return nil }
            builder.append("_id", id)
        }
        let order = EntryValue.order(fieldCount: isWanted.count, in: value)
        if order.isEmpty {
            for field in found.indices { append(found[field], field, to: &builder) }
        } else {
            for field in order where field < found.count { append(found[Int(field)], Int(field), to: &builder) }
        }
        return builder.finish()
    }

    private func append(_ value: Value?, _ field: Int, to builder: inout DocumentBuilder) {
        guard var value else { return }
        let path = index.paths[field]
        for step in path.components.dropFirst().reversed() { value = .document(Document([(step.name.string, value)])) }
        builder.append(path.head, value)
    }
}
