import CairnBSON

/// An array of documents within a bound of memory. Pages that have not been used for longest go to a ``SpillStore``.
///
/// - Complexity: a few readers that each move along it read a page about once.
final class PagedDocuments {
    private struct Page {
        /// The index of its first document.
        let start: Int
        /// Empty while they are in `run`.
        var documents: [Document] = []
        var run: (any SpillRun)?
        var bytes = 0
        var lastUse = 0
    }

    /// So many pages fit into memory.
    private static let residentPages = 16

    private let bytesMax: Int
    private let spill: (any SpillStore)?
    private let share: MemoryShare
    /// The stage that it belongs to, for messages.
    private let name: String
    private var pages: [Page] = []
    /// The page that was used last, which is in memory.
    private var current = 0
    private var uses = 0
    private var residentBytes = 0
    private(set) var count = 0
    /// How many pages have left memory.
    private(set) var spillCount = 0

    init(of name: String, _ context: QueryContext) {
        (self.name, bytesMax, spill) = (name, context.memoryBytesMax, context.spill)
        share = MemoryShare(context.memory)
    }

    /// - Precondition: nothing was read since it was last empty.
    /// - Throws: code 292 when the documents do not fit and there is nowhere else to put them.
    func append(_ document: Document) throws(QueryError) {
        if pages.last.map({ $0.bytes >= bytesMax / Self.residentPages }) ?? true {
            pages.append(Page(start: count))
            use(pages.count - 1)
        }
        let bytes = document.byteCount + 64
        pages[current].documents.append(document)
        pages[current].bytes += bytes
        count += 1
        try makeRoom(for: bytes)
    }

    func document(at index: Int) throws(QueryError) -> Document {
        if !pages[current].documents.indices.contains(index - pages[current].start) { try turn(to: index) }
        return pages[current].documents[index - pages[current].start]
    }

    func removeAll() {
        pages.removeAll(keepingCapacity: true)
        (count, residentBytes) = (0, 0)
    }

    func letGo() {
        removeAll()
        share.letGo()
    }

    private func use(_ page: Int) {
        uses += 1
        (current, pages[page].lastUse) = (page, uses)
    }

    private func turn(to index: Int) throws(QueryError) {
        while index < pages[current].start { current -= 1 }
        while current + 1 < pages.count, index >= pages[current + 1].start { current += 1 }
        use(current)
        guard let run = pages[current].run.take() else { return }
        try makeRoom(for: pages[current].bytes)
        try WorkMeter.pass(pages[current].bytes >> 6)
        while let document = try run.next() { pages[current].documents.append(document) }
    }

    private func makeRoom(for bytes: Int) throws(QueryError) {
        residentBytes += bytes
        while residentBytes > bytesMax {
            guard spill != nil else { throw StageRunner.memoryExceeded(name, bytesMax) }
            guard try evict() else { break }
        }
        while true {
            do throws(QueryError) { return try share.hold(residentBytes) } catch {
                // Others hold what this one may not.
                guard try evict() else { throw error }
            }
        }
    }

    /// - Returns: false when no page can go.
    private func evict() throws(QueryError) -> Bool {
        let others = pages.indices.lazy.filter { [self] in pages[$0].run == nil && $0 != current }
        guard let spill, let oldest = others.min(by: { pages[$0].lastUse < pages[$1].lastUse }) else { return false }
        let run = try spill.makeRun()
        for document in pages[oldest].documents { try run.append(document) }
        _ = try run.rest(repeatsLast: false)
        (pages[oldest].documents, pages[oldest].run) = ([], run)
        residentBytes -= pages[oldest].bytes
        spillCount += 1
        return true
    }
}
