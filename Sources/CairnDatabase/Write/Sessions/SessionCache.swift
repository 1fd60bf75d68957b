/// The records that a leader has written last, decoded. One may hold a whole document, so their bytes count too.
struct SessionCache {
    private var records: [SessionID: SessionRecord] = [:]
    private(set) var byteCount = 0

    subscript(session: SessionID) -> SessionRecord? { records[session] }

    var all: some Sequence<SessionRecord> { records.values }

    mutating func store(_ record: SessionRecord, of session: SessionID, countMax: Int, bytesMax: Int) {
        if records.count >= countMax || byteCount >= bytesMax { shrink(toCount: countMax / 2, bytes: bytesMax / 2) }
        byteCount += record.byteCount - (records.updateValue(record, forKey: session)?.byteCount ?? 0)
    }

    mutating func remove(_ session: SessionID) { byteCount -= records.removeValue(forKey: session)?.byteCount ?? 0 }

    /// Records of unfinished statements stay if they fit: a copy that asks for quiet learns of those only here.
    private mutating func shrink(toCount count: Int, bytes: Int) {
        records = records.filter { $0.value.hasUnfinishedStatement }
        byteCount = records.values.reduce(0) { $0 + $1.byteCount }
        if records.count > count || byteCount > bytes { self = SessionCache() }
    }
}
