import CairnBSON
import CairnProtocol
import CairnStorage

/// The sessions' records that a collection's copy has brought along.
///
/// A copy takes its original's place in another group, where nobody knows which retryable writes the original's groups
/// have carried out. So their records lie beside its documents:
///
///     collection u32 BE ‖ 0xFFFC u16 ‖ session 16 bytes → SessionRecord
///
/// They count for writes to this collection alone. The group's own records are of all its collections, and a write to
/// another one, with the same number, may have been carried out in one of those groups and not yet in this.
struct AdoptedSessions {
    /// Since when, by the monotonic clock, this leader knows each copy.
    private var knownSince: [CollectionID: UInt64] = [:]

    private static let index = IndexID(0xFFFC)
    private static let sessionBytes = 16
    /// For how long a leader heeds them at least, whatever its wall clock says.
    static let millisecondsMin: UInt64 = 10 * 60_000

    static func prefix(_ collection: CollectionID) -> [UInt8] { KeySpace.prefix(collection, index) }

    static func key(_ collection: CollectionID, _ session: SessionID) -> [UInt8] {
        prefix(collection) + session.key.bytes.dropFirst(KeySpace.prefixBytes)
    }

    /// - Returns: nil when that is no session.
    static func key(_ collection: CollectionID, session: Binary) -> [UInt8]? {
        session.data.count == sessionBytes ? prefix(collection) + session.data : nil
    }

    /// A key in words; nil for an index's.
    static func text(of key: ArraySlice<UInt8>, _ number: UInt16) -> String? {
        IndexID(number) == index ? "session of the collection that this one replaced" : nil
    }

    /// What came along with a copy about a session; nil for nothing.
    static func record(
        _ session: SessionID, of collection: CollectionID, _ stamp: SessionStamp, _ view: ReadView
    ) throws -> SessionRecord? {
        try view.get(key(collection, session)[...]).map { try SessionRecord(decoding: $0, for: stamp) }
    }

    /// Whether clients may still try writes again that the collection's original has carried out. A wall clock that is
    /// ahead must not end that time, so this leader also has to have known the collection for a while.
    mutating func awaitsRetries(_ collection: CollectionState, _ context: EvaluationContext) -> Bool {
        guard let until = collection.descriptor.retriesUntil else { return false }
        let now = context.monotonicMilliseconds
        guard let since = knownSince[collection.id] else {
            knownSince[collection.id] = now
            return true
        }
        return Int64(clamping: context.nowMilliseconds) < until || now < since + Self.millisecondsMin
    }

    /// The copies whose records no client asks for any more, in order.
    mutating func expired(in catalog: Catalog, _ context: EvaluationContext) -> [CollectionID] {
        knownSince = knownSince.filter { catalog[$0.key] != nil }
        return catalog.collections.values.filter { $0.descriptor.retriesUntil != nil && !awaitsRetries($0, context) }
            .map(\.id).sorted()
    }
}
