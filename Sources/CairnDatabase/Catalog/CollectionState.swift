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
    let paths: [String]
    /// The names on the way to each of them.
    let routes: [[BSONString]]
    /// What every entry begins with: collection and index, and where documents themselves are the entries, their slot.
    let prefix: [UInt8]
    let flags: IndexFlags
    /// The version at which the group had every document in the index. A reader at an older version must not use it.
    let readySince: Version
    let use: IndexUse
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
    var isReady: Bool { flags.contains(.ready) }
    var isMultikey: Bool { flags.contains(.multikey) }
    var collation: Collation? { extractor.collation }
    /// Per value of an entry, whether it descends. A wildcard index has two: the path and the value.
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
        // With bytes of its own: it may outlive this version of the collection's descriptor.
        var extractor = try IndexKeyExtractor(
            pattern: descriptor.key.compacted(), isSparse: descriptor.isSparse,
            wildcardProjection: descriptor.wildcardProjection,
            collation: collation)
        extractor.condition = descriptor.partialFilter.map { StoredFilter($0.compacted(), collation: collation) }
        if let mistake = extractor.condition?.knownMistake { throw mistake }
        self.extractor = extractor
        paths = descriptor.key.map(\.name.string)
        routes = paths.map { $0.splitAtDots().map { BSONString($0) } }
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
        routes = index.routes
        prefix = index.prefix
        use = index.use
        hasCurrentRules = index.hasCurrentRules
        isSuccessor = index.isSuccessor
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
    /// The order of `_id` in a clustered collection, for queries about ranges of it; nil where documents are in no order.
    let clusteredIndex: IndexState?
    let validation: DocumentValidation?
    /// How commands that name no collation compare strings; nil for by their bytes.
    let collation: Collation?
    /// Of a capped collection; nil for any other.
    let cappedLimits: CappedLimits?
    /// Of lookups by `_id`.
    let idUse: IndexUse
    /// Begins anew with each descriptor.
    let planCache: PlanCache
    let indexKeys: [Document]
    /// True while statements that write have to wait for the rebuild of a unique index.
    let awaitsRebuild: Bool

    var id: CollectionID { descriptor.id }
    var epoch: UInt64 { descriptor.epoch }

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
        planCache = PlanCache()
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
        clusteredIndex =
            descriptor.isClustered
            ? try IndexState(
                Self.idIndex(of: descriptor), of: descriptor.id, flags: .ready, readySince: .zero, use: idUse) : nil
    }

    /// The same collection with other knowledge of its indexes.
    ///
    /// - Parameter owned: nil for the slots of before.
    init(_ collection: CollectionState, indexes: [IndexState], owned: SlotSet? = nil) {
        descriptor = collection.descriptor
        clusteredIndex = collection.clusteredIndex
        validation = collection.validation
        collation = collection.collation
        cappedLimits = collection.cappedLimits
        idUse = collection.idUse
        planCache = collection.planCache
        indexKeys = collection.indexKeys
        self.indexes = indexes
        awaitsRebuild = indexes.contains(where: \.holdsUpWrites)
        self.owned = owned ?? collection.owned
    }

    /// Parses the long filters that a write is going to need. Not for a loop.
    func prepareFilters() {
        validation?.filter.prepare()
        for index in indexes { index.extractor.condition?.prepare() }
    }

    private static func idIndex(of descriptor: CollectionDescriptor) -> IndexDescriptor {
        var index = IndexDescriptor(id: .records, name: descriptor.idIndexName, key: ["_id": 1], isUnique: true)
        // Only a collection that was made with `clusteredIndex` has it.
        if let seconds = descriptor.options["expireAfterSeconds"] { index.options.set("expireAfterSeconds", seconds) }
        return index
    }

    /// The slot of a document, from its key.
    @inline(__always)
    func slot(ofRecord key: ArraySlice<UInt8>) -> UInt16 {
        descriptor.isClustered
            ? HashSlot.slot(ofEncodedKey: key.dropFirst(KeySpace.recordIDOffset)) : KeySpace.slot(ofRecord: key)
    }

    /// As ``slot(ofRecord:)`` for a key that is lent.
    @inline(__always)
    func slot(ofRecord key: RawSpan) -> UInt16 {
        descriptor.isClustered
            ? HashSlot.slot(ofEncodedKey: key.extracting(droppingFirst: KeySpace.recordIDOffset))
            : KeySpace.slot(ofRecord: key)
    }

    /// Whether the group owns a document, from its key.
    @inline(__always)
    func owns(_ key: ArraySlice<UInt8>) -> Bool { owned.isAll || owned.contains(slot(ofRecord: key)) }

    /// Replaces the contents of `key` by the record key of `id` and returns its slot.
    @inline(__always)
    @discardableResult
    func makeRecordKey(id: Value, in key: inout [UInt8]) -> UInt16 {
        KeySpace.makeRecordKey(descriptor.id, id: id, isClustered: descriptor.isClustered, in: &key)
    }

    func recordKey(id: Value) -> [UInt8] {
        KeySpace.recordKey(descriptor.id, id: id, isClustered: descriptor.isClustered)
    }

    /// The key of the document whose slot and encoded `_id` in another collection are `part`.
    func recordKey(ofCopied part: ArraySlice<UInt8>) -> [UInt8] {
        let id = part.dropFirst(KeySpace.recordIDOffset - KeySpace.prefixBytes)
        let slot = descriptor.isClustered ? 0 : HashSlot.slot(ofEncodedKey: id)
        return KeySpace.prefix(descriptor.id, .records) + [UInt8(slot >> 8), UInt8(truncatingIfNeeded: slot)] + id
    }

    func index(_ id: IndexID) -> IndexState? {
        id == .records ? clusteredIndex : indexes.first { $0.id == id }
    }
}
