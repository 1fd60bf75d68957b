import CairnBSON

/// An ``UpdateDescription``, read to be applied to the document that it was made of.
///
/// It may be applied to a later state of that document too. What has no place there is passed over, so a sequence of
/// patches that is applied twice ends with the same values.
package struct UpdatePatch {
    private enum Edit {
        case set(Value)
        case remove
        case descend(UpdatePatch)
    }

    /// By the name of a field, or the place in an array.
    private var edits: [BSONString: Edit] = [:]
    /// The keys of `edits` in the description's order, which is that of new fields.
    private var names: [BSONString] = []
    private var newSize: Int?

    private init() {}

    package init(_ description: Document) {
        let ambiguous = description["disambiguatedPaths"]?.asDocument ?? Document()
        func path(_ text: BSONString) -> ArraySlice<BSONString> {
            if let steps = ambiguous[text]?.asArray {
                return ArraySlice(steps.map { $0.asString ?? BSONString("\($0.intExactly ?? 0)") })
            }
            let steps = text.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
            return ArraySlice(steps.map { BSONString(utf8: $0) })
        }
        for entry in (description["truncatedArrays"]?.asArray ?? []).compactMap(\.asDocument) {
            change(at: path(entry["field"]?.asString ?? "")) { $0.newSize = entry["newSize"]?.intExactly }
        }
        for text in (description["removedFields"]?.asArray ?? []).compactMap(\.asString) {
            add(.remove, at: path(text))
        }
        for field in description["updatedFields"]?.asDocument ?? Document() {
            add(.set(field.value), at: path(field.name))
        }
    }

    private mutating func add(_ edit: Edit, at path: ArraySlice<BSONString>) {
        guard let name = path.last else { return }
        change(at: path.dropLast()) { if $0.edits.updateValue(edit, forKey: name) == nil { $0.names.append(name) } }
    }

    private mutating func change(at path: ArraySlice<BSONString>, _ body: (inout UpdatePatch) -> Void) {
        guard let name = path.first else { return body(&self) }
        guard path.count <= Document.depthMax else { return }
        var inner = UpdatePatch()
        // Taken out, so that it is changed in place.
        switch edits.removeValue(forKey: name) {
        case .descend(let known)?: inner = known
        case nil: names.append(name)
        default: break
        }
        inner.change(at: path.dropFirst(), body)
        edits[name] = .descend(inner)
    }

    package func applied(to document: Document) -> Document {
        var builder = DocumentBuilder(capacity: document.byteCount)
        var met: Set<BSONString> = []
        for field in document {
            guard let edit = edits[field.name], met.insert(field.name).inserted else {
                builder.append(element: field)
                continue
            }
            if let value = Self.value(field.value, after: edit) { builder.append(field.name, value) }
        }
        for name in names where !met.contains(name) {
            if case .set(let value)? = edits[name] { builder.append(name, value) }
        }
        return builder.finish()
    }

    private func applied(to array: BSONArray) -> BSONArray {
        var values = Array(array.prefix(max(0, newSize ?? .max)))
        for name in names {
            guard let place = Int(name.string), place >= 0, let edit = edits[name] else { continue }
            if place < values.count {
                values[place] = Self.value(values[place], after: edit) ?? .null
            } else if place == values.count, case .set(let value) = edit {
                values.append(value)
            }
        }
        return BSONArray(values)
    }

    private static func value(_ old: Value, after edit: Edit) -> Value? {
        switch (edit, old) {
        case (.set(let new), _): new
        case (.remove, _): nil
        case (.descend(let inner), .document(let document)): .document(inner.applied(to: document))
        case (.descend(let inner), .array(let array)): .array(inner.applied(to: array))
        case (.descend, _): old
        }
    }
}
