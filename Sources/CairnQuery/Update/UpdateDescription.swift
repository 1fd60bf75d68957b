import CairnBSON

/// What an update has changed, as change streams tell it: `{updatedFields, removedFields, truncatedArrays,
/// disambiguatedPaths}`. Applied to the old document, it gives the new one.
///
/// It is the difference of the two documents. Operators say how deep to look: who sets `a` is told of `a`, and not of
/// the one field in it that differs.
package struct UpdateDescription {
    private enum Step {
        case field(BSONString)
        case index(Int)

        var text: String {
            switch self {
            case .field(let name): name.string
            case .index(let index): String(index)
            }
        }
    }

    private enum Entry {
        case updated(Value)
        case removed
        case truncated(to: Int)
    }

    /// A document or array with more changes is given whole. Nobody gains by a million paths.
    private static let entriesMax = 1_000

    private var entries: [(path: [Step], entry: Entry)] = []
    private var path: [Step] = []

    /// - Parameter tree: the operators; nil to look as deep as the documents are.
    /// - Returns: nil when the change cannot be told so, and is a replacement: fields have another order, very many
    ///   differ, or two paths read the same.
    /// - Complexity: the size of the documents, times the depth of what differs.
    static func of(_ old: Document, _ new: Document, guidedBy tree: UpdateTree?) -> Document? {
        var description = UpdateDescription()
        return description.compare(old, new, tree) && description.hasDistinctPaths ? description.document : nil
    }

    /// The same where it is not known what the update was.
    package static func of(_ old: Document, _ new: Document) -> Document? { of(old, new, guidedBy: nil) }

    private mutating func add(_ entry: Entry, at step: Step) { entries.append((path + [step], entry)) }

    /// Fields that stay have to keep their order, and new ones come last: that is how a description is applied.
    private mutating func compare(_ old: Document, _ new: Document, _ tree: UpdateTree?) -> Bool {
        let limit = entries.count + Self.entriesMax
        var later = new.makeIterator()
        var next = later.next()
        var removed: Set<BSONString> = []
        for former in old {
            if let field = next, field.name == former.name {
                if field.bytes != former.bytes { compare(former.value, field.value, at: .field(field.name), tree) }
                next = later.next()
            } else {
                removed.insert(former.name)
                add(.removed, at: .field(former.name))
            }
            guard entries.count <= limit else { return false }
        }
        while let field = next {
            guard !removed.contains(field.name), entries.count < limit else { return false }
            add(.updated(field.value), at: .field(field.name))
            next = later.next()
        }
        return true
    }

    private mutating func compare(_ old: BSONArray, _ new: BSONArray, _ tree: UpdateTree?) -> Bool {
        let limit = entries.count + Self.entriesMax
        var earlier = old.document.makeIterator()
        var count = 0
        for element in new.document {
            if let former = earlier.next() {
                if element.bytes != former.bytes { compare(former.value, element.value, at: .index(count), tree) }
            } else {
                add(.updated(element.value), at: .index(count))
            }
            count += 1
            guard entries.count <= limit else { return false }
        }
        if earlier.next() != nil { entries.append((path, .truncated(to: count))) }
        return true
    }

    /// Describes two values that differ, by their parts if that can be done.
    private mutating func compare(_ old: Value, _ new: Value, at step: Step, _ tree: UpdateTree?) {
        var inner: UpdateTree?
        switch tree?.onlyNode(for: step.text) {
        case .tree(let found): inner = found
        case .action(.push), .action(.addToSet):
            guard let before = old.asArray?.document, !before.isEmpty,
                new.asArray?.document.elementBytes.prefix(before.elementBytes.count) == before.elementBytes
            else { return add(.updated(new), at: step) }
        case .action: return add(.updated(new), at: step)
        case nil: break
        }
        let count = entries.count
        path.append(step)
        let isDescribed =
            switch (old, new) {
            case (.document(let old), .document(let new)): compare(old, new, inner)
            case (.array(let old), .array(let new)): compare(old, new, inner)
            default: false
            }
        path.removeLast()
        guard !isDescribed else { return }
        entries.removeLast(entries.count - count)
        add(.updated(new), at: step)
    }

    /// False if a field whose name has a dot has changed together with the nested field of that path.
    private var hasDistinctPaths: Bool {
        guard entries.count > 1, entries.contains(where: { Self.isAmbiguous($0.path) }) else { return true }
        return Set(entries.map { BSONString($0.path.map(\.text).joined(separator: ".")) }).count == entries.count
    }

    private var document: Document {
        var (updated, ambiguous) = (DocumentBuilder(), DocumentBuilder())
        var (removed, truncated): ([Value], [Value]) = ([], [])
        for (path, entry) in entries {
            let text = path.map(\.text).joined(separator: ".")
            switch entry {
            case .updated(let value): updated.append(text, value)
            case .removed: removed.append(.string(BSONString(text)))
            case .truncated(let size):
                truncated.append(["field": .string(BSONString(text)), "newSize": .int32(Int32(clamping: size))])
            }
            if Self.isAmbiguous(path) { ambiguous.append(text, BSONArray(path.map(Self.value))) }
        }
        return [
            "updatedFields": .document(updated.finish()), "removedFields": .array(BSONArray(removed)),
            "truncatedArrays": .array(BSONArray(truncated)), "disambiguatedPaths": .document(ambiguous.finish()),
        ]
    }

    /// Whether a name has a dot in it, or could be taken for a place in an array.
    private static func isAmbiguous(_ path: [Step]) -> Bool {
        path.enumerated().contains { depth, step in
            guard case .field(let name) = step else { return false }
            let isNumber = !name.utf8.isEmpty && name.utf8.allSatisfy { (0x30...0x39).contains($0) }
            return name.utf8.contains(UInt8(ascii: ".")) || isNumber && depth > 0
        }
    }

    private static func value(of step: Step) -> Value {
        switch step {
        case .field(let name): .string(name)
        case .index(let index): .int32(Int32(clamping: index))
        }
    }
}
