public import CairnBSON

extension Document {
    /// What a client of a change stream makes of it with an `updateDescription`; nil when that does not fit it.
    public func applying(_ description: Document) -> Document? {
        var result: Value? = .document(self)
        func change(_ path: String?, _ change: (Value?) -> Value?) {
            let path = path ?? ""
            let listed = description["disambiguatedPaths"]?.asDocument?[path]?.asArray
            let steps = listed?.map { $0.stringValue ?? "\($0.int64Exactly ?? -1)" }
            result = result?.changing((steps ?? path.split(separator: ".").map(String.init))[...], change)
        }
        for cut in description["truncatedArrays"]?.asArray?.compactMap(\.asDocument) ?? [] {
            let size = Int(cut["newSize"]?.int64Exactly ?? 0)
            change(cut["field"]?.stringValue) { $0?.asArray.map { .array(BSONArray($0.prefix(size))) } }
        }
        for path in description["removedFields"]?.asArray ?? [] { change(path.stringValue) { _ in nil } }
        for field in description["updatedFields"]?.asDocument ?? [:] { change(field.name.string) { _ in field.value } }
        return result?.asDocument
    }
}

extension Value {
    fileprivate func changing(_ steps: ArraySlice<String>, _ change: (Value?) -> Value?) -> Value? {
        guard let name = steps.first else { return change(self) }
        func changed(_ old: Value?) -> Value? {
            steps.count == 1 ? change(old) : old?.changing(steps.dropFirst(), change)
        }
        if let document = asDocument {
            guard let new = changed(document[name]) else {
                return steps.count == 1 ? .document(document.removing(name)) : nil
            }
            return .document(document.replacing(name, with: new))
        }
        guard var elements = asArray.map(Array.init), let index = Int(name), (0...elements.count).contains(index),
            let new = changed(index < elements.count ? elements[index] : nil)
        else { return nil }
        if index < elements.count { elements[index] = new } else { elements.append(new) }
        return .array(BSONArray(elements))
    }
}
