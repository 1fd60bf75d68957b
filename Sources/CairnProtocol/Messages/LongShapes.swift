import CairnBSON

/// Which queries turned out to be too long for the thread that others wait for, so that they are not begun there in
/// vain each time.
///
/// Queries of one shape are mostly about as long as each other. Once one was tried in vain, only every so many of its
/// shape are tried, until enough of those were short.
package struct LongShapes {
    private struct Entry {
        let shape: UInt64
        /// Grows with each try in vain, and sinks with each other one.
        var weight = 0
        /// How many are not tried before the next one is.
        var skips = 0
    }

    private static let skipsAfterTry = 7
    private static let weightOfLong = 4
    private static let weightMax = 12
    /// One more takes the place of the first of these.
    private static let entriesMax = 64

    private var entries: [Entry] = []

    package init() {}

    /// Whether a query should be begun where others wait.
    package mutating func isWorthTrying(_ request: GroupRequest) -> Bool {
        guard !entries.isEmpty, let place = place(of: request), entries[place].skips > 0 else { return true }
        entries[place].skips -= 1
        return false
    }

    /// Takes in what came of a try.
    package mutating func note(_ request: GroupRequest, wasShort: Bool) {
        if wasShort, entries.isEmpty { return }
        guard let place = place(of: request) ?? (wasShort ? nil : add(request)) else { return }
        let change = wasShort ? -1 : Self.weightOfLong
        entries[place].weight = min(entries[place].weight + change, Self.weightMax)
        entries[place].skips = Self.skipsAfterTry
        if entries[place].weight <= 0 { entries.remove(at: place) }
    }

    private mutating func add(_ request: GroupRequest) -> Int {
        if entries.count == Self.entriesMax { entries.removeFirst() }
        entries.append(Entry(shape: Self.shape(of: request)))
        return entries.count - 1
    }

    private func place(of request: GroupRequest) -> Int? {
        let shape = Self.shape(of: request)
        return entries.firstIndex { $0.shape == shape }
    }

    /// A number for the collection and the names in the request, whatever their values are.
    private static func shape(of request: GroupRequest) -> UInt64 {
        var names = Names()
        names.append(request.body)
        return XXH64.hash(names.bytes) ^ (UInt64(request.collection.rawValue) << 8 | UInt64(request.operation.rawValue))
    }

    /// Names of fields, as far as they make a difference.
    private struct Names {
        private(set) var bytes: [UInt8] = []
        /// How many more elements are looked at: a list may have a million.
        private var elementsLeft = 256
        private static let bytesMax = 1_024

        init() { bytes.reserveCapacity(256) }

        mutating func append(_ document: Document) {
            for element in document {
                guard take() else { return }
                bytes.append(contentsOf: element.name.utf8.prefix(Self.bytesMax))
                bytes.append(0xFF)
                switch element.type {
                case .document:
                    if case .document(let inner) = element.value { append(inner) }
                case .array:
                    if case .array(let values) = element.value { append(documentsIn: values) }
                default: break
                }
            }
            bytes.append(0xFE)
        }

        private mutating func append(documentsIn values: BSONArray) {
            for value in values {
                guard take() else { return }
                if case .document(let inner) = value { append(inner) }
            }
        }

        private mutating func take() -> Bool {
            elementsLeft -= 1
            return elementsLeft >= 0 && bytes.count < Self.bytesMax
        }
    }
}
