import CairnBSON
import CairnBase
import CairnProtocol
import CairnQuery
import CairnStorage

/// One index of a collection, ready for use: its descriptor, parsed, and what this group knows of it.
///
/// It is an object, so that writing a document copies a reference and not all of this, and it never changes.
final class IndexState: Sendable {
    let descriptor: IndexDescriptor
    let extractor: IndexKeyExtractor
    /// The indexed paths in order, as the key pattern has them.
    let paths: [FieldPath]
    /// What every entry begins with: collection and index, and where documents themselves are the entries, their slot.
    let prefix: [UInt8]
    let flags: IndexFlags
    /// The version at which the group had every document in the index. A reader at an older version must not use it.
    let readySince: Version
    let use: IndexUse
    /// See ``IndexDescriptor/refusesDuplicates``; stored, since each write asks.
    let refusesDuplicates: Bool
    /// True if this build has the rules that made the entries; see ``IndexDescriptor/rules``.
    private let hasCurrentRules: Bool
    private let isSuccessor: Bool

    /// Whether writes keep it up to date.
    var isMaintained: Bool { hasCurrentRules && !flags.contains(.abandoned) }
    /// Whether its entries mean what a query takes them for.
    var servesQueries: Bool { isMaintained && !isSuccessor }
    /// True for a unique index that records no rules though it needs some. No node can keep its values unique until it
    /// is rebuilt.
    fileprivate var holdsUpWrites: Bool {
        !hasCurrentRules && isReady && descriptor.isUnique && descriptor.rules == nil
    }

    var id: IndexID { descriptor.id }
    /// Whether it is the order in which a clustered collection has its documents: entries are the documents themselves.
    var isClustered: Bool { id == .records }
    /// Whether it is the index on `_id`, of either kind.
    var isOnID: Bool { id == .records || id == .ids }
    var isReady: Bool { flags.contains(.ready) }
    var isMultikey: Bool { !flags.isDisjoint(with: .anyMultikey) }
    /// Whether a hint names it.
    func isMeant(by hint: Value) -> Bool {
        hint.asString.map { $0 == descriptor.name } ?? (hint == .document(descriptor.key))
    }

    /// Those in which a document may have several values.
    var arrayFields: [Int] { isMultikey ? paths.indices.filter(flags.hasArrays) : [] }
    var collation: Collation? { extractor.collation }
    /// Per value of an entry, whether it descends. A wildcard field has two: the path and the value.
    var descending: [Bool] { extractor.isDescending }

    /// - Parameter use: of the state that this one replaces.
    init(
        _ descriptor: IndexDescriptor, of collection: CollectionID, flags: IndexFlags, readySince: Version,
        use: IndexUse? = nil
    ) throws {
        self.descriptor = descriptor
        let collation = try descriptor.collation.flatMap { try Collation.parse($0) }
        hasCurrentRules = descriptor.rules == descriptor.wantedRules()
        isSuccessor = descriptor.predecessor != nil
        refusesDuplicates = descriptor.refusesDuplicates
        var options = descriptor.options
        if descriptor.isUnique, descriptor.traits.hasOtherKeysIfUnique { options.append("unique", true) }
        // With bytes of its own: it may outlive this version of the collection's descriptor.
        var extractor = try IndexKeyExtractor(
            pattern: descriptor.key.compacted(), isSparse: descriptor.isSparse, options: options.compacted(),
            collation: collation)
        extractor.condition = descriptor.partialFilter.map { StoredFilter($0.compacted(), collation: collation) }
        if let mistake = extractor.condition?.knownMistake { throw mistake }
        self.extractor = extractor
        paths = descriptor.key.map { FieldPath(unchecked: $0.name.string) }
        prefix = KeySpace.prefix(collection, descriptor.id) + (descriptor.id == .records ? [0, 0] : [])
        self.flags = flags
        self.readySince = readySince
        self.use = use ?? IndexUse()
    }

    /// The same index, of which something else is known.
    ///
    /// - Parameters:
    ///   - equal: a newer copy of its descriptor.
    ///   - readySince: nil for as before.
    init(_ index: IndexState, as equal: IndexDescriptor? = nil, flags: IndexFlags, readySince: Version? = nil) {
        descriptor = equal ?? index.descriptor
        extractor = index.extractor
        paths = index.paths
        prefix = index.prefix
        use = index.use
        hasCurrentRules = index.hasCurrentRules
        isSuccessor = index.isSuccessor
        refusesDuplicates = index.refusesDuplicates
        self.flags = flags
        self.readySince = readySince ?? index.readySince
    }
}

/// Everything a group needs to know about one of its collections, parsed once and looked up by id. Never changes, as ``IndexState``.
final class CollectionState: Sendable {
    let descriptor: CollectionDescriptor
    /// The slots that this group owns.
    let owned: SlotSet
    let indexes: [IndexState]
    /// For queries about ranges of `_id`; nil where records are by slots.
    let idIndex: IndexState?
    let validation: DocumentValidation?
    /// How commands that name no collation compare strings; nil for by their bytes.
    let collation: Collation?
    /// Of a capped collection; nil for any other.
    let cappedLimits: CappedLimits?
    /// Of lookups by `_id`.
    let idUse: IndexUse
    /// These two begin anew with each descriptor.
    let planCache: PlanCache
    let inlineAttempts: InlineAttempts
    let indexKeys: [Document]
    private let textIndex: TextIndex?
    /// True while statements that write have to wait for the rebuild of a unique index.
    let awaitsRebuild: Bool

    var id: CollectionID { descriptor.id }
    var epoch: UInt64 { descriptor.epoch }
    var hasBirths: Bool { descriptor.layout == .byBirth }

    /// - Parameters:
    ///   - flags: of each index as the group has stored them.
    ///   - previous: the state that this one replaces, whose knowledge of when an index became ready is kept.
    init(
        _ descriptor: CollectionDescriptor, group: GroupID, flags: [IndexID: IndexFlags], previous: CollectionState?,
        at version: Version
    ) throws {
        self.descriptor = descriptor
        owned = descriptor.slots(ownedBy: group)
        idUse = previous?.idUse ?? IndexUse()
        collation = try descriptor.options["collation"]?.asDocument.flatMap { try Collation.parse($0) }
        validation = DocumentValidation(options: descriptor.options, collation: collation)
        cappedLimits = descriptor.cappedLimits
        (planCache, inlineAttempts) = (PlanCache(), InlineAttempts())
        indexKeys = descriptor.indexes.map(\.key)
        indexes = try descriptor.indexes.map { index in
            let flags = flags[index.id] ?? []
            var since = version
            let old = previous?.indexes.first { $0.id == index.id }
            if let old, old.isReady { since = old.readySince }
            if let old, old.descriptor == index { return IndexState(old, as: index, flags: flags, readySince: since) }
            return try IndexState(index, of: descriptor.id, flags: flags, readySince: since, use: old?.use)
        }
        awaitsRebuild = indexes.contains(where: \.holdsUpWrites)
        textIndex = indexes.lazy.compactMap { $0.extractor.kind as? TextIndex }.first
        idIndex =
            descriptor.layout != .bySlot
            ? try IndexState(
                Self.idIndexDescriptor(of: descriptor), of: descriptor.id, flags: .ready, readySince: .zero, use: idUse)
            : nil
    }

    /// The same collection with other knowledge of its indexes.
    ///
    /// - Parameter owned: nil for the slots of before.
    init(_ collection: CollectionState, indexes: [IndexState], owned: SlotSet? = nil) {
        descriptor = collection.descriptor
        idIndex = collection.idIndex
        validation = collection.validation
        collation = collection.collation
        cappedLimits = collection.cappedLimits
        idUse = collection.idUse
        (planCache, inlineAttempts) = (collection.planCache, collection.inlineAttempts)
        (indexKeys, textIndex) = (collection.indexKeys, collection.textIndex)
        self.indexes = indexes
        awaitsRebuild = indexes.contains(where: \.holdsUpWrites)
        self.owned = owned ?? collection.owned
    }

    /// Tells a query what it has to know of the collection before it is parsed.
    func describe(in context: inout QueryContext) {
        (context.indexKeys, context.hasBirths, context.textIndex) = (indexKeys, hasBirths, textIndex)
    }

    /// Parses the filter by which a command finds its documents here.
    func filter(_ document: Document, _ context: QueryContext) throws(QueryError) -> Filter {
        guard !document.isEmpty else { return .all }
        guard let textIndex else { return try Filter(query: document, context: context) }
        var context = context
        context.textIndex = textIndex
        return try Filter(query: document, context: context)
    }

    /// Whether a write may not add a value that the index has. A copy takes the duplicates that its original had before
    /// `prepareUnique`.
    @inline(__always)
    func refusesDuplicates(in index: IndexState) -> Bool {
        index.refusesDuplicates && (!descriptor.isCopy || index.descriptor.isUnique)
    }

    /// Parses the long filters that a write is going to need. Not for a loop.
    func prepareFilters() {
        validation?.filter.prepare()
        for index in indexes { index.extractor.condition?.prepare() }
    }

    private static func idIndexDescriptor(of descriptor: CollectionDescriptor) -> IndexDescriptor {
        let id: IndexID = descriptor.layout == .byBirth ? .ids : .records
        var index = IndexDescriptor(id: id, name: descriptor.idIndexName, key: ["_id": 1], isUnique: true)
        // Only a collection that was made with `clusteredIndex` has it.
        if let seconds = descriptor.options["expireAfterSeconds"] { index.options.set("expireAfterSeconds", seconds) }
        return index
    }

    /// Whether the group owns a document, from its record's key or its id key.
    @inline(__always)
    func owns(_ key: ArraySlice<UInt8>) -> Bool {
        owned.isAll || owned.contains(HashSlot.slot(ofEncodedKey: KeySpace.id(in: key)))
    }

    /// As ``owns(_:)`` for a record's key that is lent.
    @inline(__always)
    func owns(record key: RawSpan) -> Bool {
        let start = KeySpace.prefixBytes + (hasBirths ? Birth.byteCount : KeySpace.slotBytes)
        return owned.contains(HashSlot.slot(ofEncodedKey: key.extracting(droppingFirst: start)))
    }

    /// Replaces the contents of `key` by the id key of `id` (``KeySpace``), and returns its slot.
    @inline(__always)
    @discardableResult
    func makeIDKey(_ id: Value, in key: inout [UInt8]) -> UInt16 {
        KeySpace.makeIDKey(descriptor.id, id: id, layout: descriptor.layout, in: &key)
    }

    func idKey(_ id: Value) -> [UInt8] { KeySpace.idKey(descriptor.id, id: id, layout: descriptor.layout) }

    /// The id key of the document that one of ``CopyShare/keys`` names.
    func idKey(ofCopied part: ArraySlice<UInt8>) -> [UInt8] {
        var key: [UInt8] = []
        KeySpace.makeIDKey(id, layout: descriptor.layout, in: &key) { $0 += part.dropFirst(KeySpace.slotBytes) }
        return key
    }

    func index(_ id: IndexID) -> IndexState? {
        id == idIndex?.id ? idIndex : indexes.first { $0.id == id }
    }
}
