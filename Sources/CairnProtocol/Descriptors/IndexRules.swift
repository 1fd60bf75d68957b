import CairnBSON
import CairnQuery

// The entries of some indexes depend on rules that change between builds: ICU's, what a sparse index leaves out, or
// where a path is split. Such an index records its rules, and one of other rules gets a successor that takes its place;
// see <doc:Indexes>. Both facts are among the options, which builds of any age hand on unchanged.
extension IndexDescriptor {
    /// The rules that made the entries; nil for those from before they were recorded, and where none matter.
    public var rules: String? { options["$rules"]?.stringValue }

    /// The index whose place this one takes once it is filled.
    public var predecessor: IndexID? { options["$replaces"]?.intExactly.map { IndexID(UInt16(clamping: $0)) } }

    /// The rules that it gets from nodes whose collations are of that version.
    public func wantedRules(collations version: String = Collation.rulesVersion) -> String? {
        guard beginsWithNumber else { return rulesOfKeys(collations: version) }
        return rulesOfKeys(collations: version).map { "\($0) numbers-2" } ?? "numbers-2"
    }

    private func rulesOfKeys(collations version: String) -> String? {
        if let own = traits.rules { return traits.dependsOnUnicode || collation != nil ? "\(version) \(own)" : own }
        if hasDotInsideCharacter { return collation == nil ? "paths-2" : "\(version) paths-2" }
        if collation != nil { return version }
        return isSparse && key.contains(where: { $0.name.utf8.contains(UInt8(ascii: ".")) }) ? "sparse-2" : nil
    }

    /// Whether the first name of a path is a number, as in `2024.total`. Without the rule `numbers-2`, update operators
    /// on such a field left its entries as they were.
    private var beginsWithNumber: Bool {
        key.contains { FieldPath(unchecked: $0.name.string).components[0].index != nil }
    }

    /// Whether a path has a dot that makes one character with its neighbour, such as a combining mark. Entries without
    /// the rule `paths-2` were made as if that dot were part of a name.
    private var hasDotInsideCharacter: Bool {
        key.contains { $0.name.utf8.count { $0 == UInt8(ascii: ".") } != $0.name.string.count { $0 == "." } }
    }

    /// The same index, to be made by those nodes.
    public func underRules(collations version: String = Collation.rulesVersion) -> IndexDescriptor {
        var index = self
        if let rules = wantedRules(collations: version) { index.options.set("$rules", .text(rules)) }
        return index
    }

    /// Whether it keeps the `_id`s of a collection unique under its collation. Records themselves go by bytes.
    public var isCollatedID: Bool { collation != nil && key == ["_id": 1] }

    /// Whether nodes have made it for their own purposes. Clients do not see it.
    public var isInternal: Bool { predecessor != nil || isCollatedID || isOfTime }

    /// Whether the commands about indexes list it, and hints can name it.
    package var isClients: Bool { !isInternal && !traits.isSearch }
}

extension CollectionDescriptor {
    /// The indexes that clients have made with `createIndexes`.
    public var clientIndexes: [IndexDescriptor] { indexes.filter(\.isClients) }

    /// How many `listIndexes` shows: those, and the one on `_id` unless it is a time series.
    package var listedIndexCount: Int { clientIndexes.count + (isTimeSeries ? 0 : 1) }

    public var lacksCollatedID: Bool {
        options.contains("collation") && !options.contains("viewOn") && !indexes.contains(where: \.isCollatedID)
    }

    /// Gives an index the next number, and returns it so.
    @discardableResult
    public mutating func add(_ index: IndexDescriptor) -> IndexDescriptor {
        var index = index
        index.id = IndexID(nextIndexID)
        nextIndexID += 1
        indexes.append(index)
        return index
    }

    /// The collation under which all its `_id`s are known to differ: not where there were some before the index.
    public var idCollation: Document? { indexes.first { $0.isCollatedID && $0.options["$late"] == nil }?.collation }

    /// - Parameter isLate: whether the collection may have documents already.
    public mutating func addCollatedID(collations version: String = Collation.rulesVersion, isLate: Bool = false) {
        guard lacksCollatedID, let collation = options["collation"] else { return }
        var index = IndexDescriptor(
            id: .records, name: idIndexName, key: ["_id": 1], isUnique: true, options: ["collation": collation])
        if isLate { index.options.set("$late", true) }
        add(index.underRules(collations: version))
    }

    /// Gives each of these indexes a successor, unless it has one.
    public mutating func addSuccessors(of outdated: [IndexID]) {
        let known = Set(indexes.map(\.id))
        indexes.removeAll { index in
            index.predecessor.map { !known.contains($0) || outdated.contains(index.id) } ?? false
        }
        for index in indexes where outdated.contains(index.id) {
            guard !indexes.contains(where: { $0.predecessor == index.id }) else { continue }
            add(index.underRules(), replacing: index)
        }
    }

    /// Adds an index that is to take another's place, and returns it so.
    @discardableResult
    package mutating func add(_ successor: IndexDescriptor, replacing index: IndexDescriptor) -> IndexDescriptor {
        var successor = successor
        successor.options = successor.options.removing("expireAfterSeconds")
        successor.options.set("$replaces", .int32(Int32(index.id.rawValue)))
        return add(successor)
    }

    /// Has a successor that is filled take its predecessor's place, with the options that that one has by now.
    public mutating func promote(_ successor: IndexDescriptor) {
        guard indexes.contains(successor) else { return }
        indexes.removeAll { $0.id == successor.id }
        guard let place = indexes.firstIndex(where: { $0.id == successor.predecessor }) else { return }
        indexes[place] = indexes[place].underRules()
        indexes[place].id = successor.id
        if successor.traits.isSearch { indexes[place].options = successor.options.removing("$replaces") }
    }
}
