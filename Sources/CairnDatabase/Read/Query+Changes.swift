import CairnBSON
import CairnProtocol
import CairnStorage

extension Query {
    private static let entriesMax = 1_000
    private static let bytesMax = 1 << 20

    /// One page of what a copy of the collection lacks. The group keeps nothing between two pages: the next one begins at the key
    /// at which this one ended, on whichever replica leads then.
    func changes() throws -> GroupReply {
        let asked = CopyBody(request.body)
        let share = try asked.share()
        let space =
            share == .sessions ? SystemKey.prefix(.session) : KeySpace.prefix(collection.id, .records)
        let lower = space + (asked.resume?.data ?? [])
        let next = try walk(from: lower, to: ByteOrder.successor(ofPrefix: space)!)
        let limit = makeView().limit
        var documents: [Document] = []
        var births: [Birth] = []
        var bytes = 0
        var scanned = 0
        var end: ArraySlice<UInt8>?
        while let (key, value) = try next() {
            if documents.count == Self.entriesMax || bytes >= Self.bytesMax {
                end = key
                break
            }
            try limit?.count()
            scanned += 1
            if share != .sessions {
                guard collection.owns(key) else {
                    continue
                }
            }
            switch share {
            case .documents:
                guard let value else { continue }
                documents.append(Document(trusted: value))
                if let birth = KeySpace.birth(ofRecord: key) { births.append(birth) }
            case .keys: documents.append(["k": .binary(Binary([0, 0] + KeySpace.id(in: key)))])
            case .sessions:
                // Also those without results: a leader whose wall clock is ahead expires what clients still retry.
                guard let value else { continue }
                documents.append([
                    "k": .binary(Binary(key.dropFirst(KeySpace.prefixBytes))), "r": .binary(Binary(value)),
                ])
            }
            bytes += documents.last!.byteCount
        }
        let view = makeView()
        let mode: ReadMode = view.limit?.mayUseDisk == false ? .cacheOnly : .any
        let slots = share == .sessions ? nil : end.map { view.slots(of: collection, before: $0, mode) }
        return GroupReply(
            StepReply(
                scanned: scanned, resume: end?.dropFirst(KeySpace.prefixBytes), slots: slots,
                births: births.isEmpty ? nil : BirthList(births)),
            documents: documents)
    }

    /// The keys of a range in order, each with its value: all, or those that were written or deleted after a version.
    private func walk(
        from lower: [UInt8], to upper: [UInt8]
    ) throws -> () throws -> (key: ArraySlice<UInt8>, value: ArraySlice<UInt8>?)? {
        guard let since = CopyBody(request.body).since else {
            let cursor = try makeView().range(lower: lower[...], upper: upper[...])
            return { try cursor.next() ? (cursor.key, cursor.value) : nil }
        }
        // A version that was promised to a reader may be ahead of all that was written.
        guard since < seen else { return { nil } }
        var options = IteratorOptions()
        options.passedAtOnce = ReadLimit.passedAtOnce
        let changes = try engine.makeChangeIterator(
            since: since, lower: lower[...], upper: upper[...], at: seen, options: options)
        let limit = makeView().limit
        var isBegun = false
        return {
            if isBegun { try changes.next() } else { try changes.seekToFirst() }
            isBegun = true
            while changes.isPaused {
                try limit?.countPassed()
                try changes.resume()
            }
            return changes.isValid ? (changes.key, changes.value) : nil
        }
    }
}
