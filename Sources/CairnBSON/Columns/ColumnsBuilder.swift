/// Makes the ``Column``s of some paths, with one walk over each document.
package struct ColumnsBuilder {
    /// A column's dictionary has come to more than ``dictionaryBytesMax``, or its rows are more than it can count.
    package struct TooWide: Error {
        package let path: ColumnPath
    }

    /// Values that are so many and so long cost no less in a column than in their documents.
    package static let dictionaryBytesMax = 1 << 20

    private let paths: [ColumnPath]
    private var fields = FieldFinder()
    private var encoders: [DictionaryEncoder] = []
    /// For each path, the number of its first name in `fields`, and whether more follow.
    private var heads: [(number: Int, isNested: Bool, isUnwound: Bool)] = []
    private var narrowed: [UInt8] = []

    /// Whether one walk finds them all.
    package static func takes(_ paths: [ColumnPath]) -> Bool {
        var fields = FieldFinder()
        return paths.count <= FieldFinder.namesMax && paths.allSatisfy { fields.add($0.names[0]) != nil }
    }

    /// - Precondition: it ``takes(_:)`` the paths.
    package init(_ paths: [ColumnPath]) {
        self.paths = paths
        for path in paths {
            guard let number = fields.add(path.names[0]) else { preconditionFailure("too many paths for one walk") }
            heads.append((number, path.names.count > 1, path.isUnwound))
            encoders.append(DictionaryEncoder(offsets: path.isUnwound ? [0] : []))
        }
    }

    /// Adds a row, of which there may be ``Column/rowsMax``. Nothing is to be done with a builder that has failed.
    package mutating func append(_ document: RawSpan) -> TooWide? {
        unsafe document.withUnsafeBytes { frame in unsafe append(frame: frame) }
    }

    package func finish() -> [ColumnPath: Column] {
        Dictionary(zip(paths, encoders.map(\.column)), uniquingKeysWith: { first, _ in first })
    }

    /// Safety: a walker has checked each element that is cut out of the frame.
    private mutating func append(frame: UnsafeRawBufferPointer) -> TooWide? {
        let places = unsafe fields.places(inFrame: frame)
        for place in heads.indices {
            let position = places.position(heads[place].number)
            var walker = unsafe ElementWalker(frame, at: position)
            let isThere = position != 0 && walker.advance()
            var fits = true
            if heads[place].isUnwound {
                if isThere { fits = append(elementsAt: walker, to: place) }
                encoders[place].endDocument()
            } else if !isThere {
                fits = unsafe encoders[place].append(element: .init(rebasing: frame[..<0]))
            } else if heads[place].isNested {
                fits = append(walker, namedAs: walker, to: place)
            } else {
                fits = unsafe encoders[place].append(element: .init(rebasing: frame[walker.start..<walker.valueEnd]))
            }
            guard fits else { return TooWide(path: paths[place]) }
        }
        return nil
    }

    /// Adds a row for each element of an array, none for null, and one for any other value.
    private mutating func append(elementsAt field: ElementWalker, to place: Int) -> Bool {
        if field.type == BSONType.null.rawValue || field.type == BSONType.undefined.rawValue { return true }
        guard field.type == BSONType.array.rawValue else { return append(field, namedAs: field, to: place) }
        var element = unsafe ElementWalker(Self.bytes(field.valueStart..<field.valueEnd, of: field))
        while element.advance() {
            guard append(element, namedAs: field, to: place) else { return false }
        }
        return true
    }

    /// Adds a row with what the column's path leads to in a value.
    private mutating func append(_ value: ElementWalker, namedAs field: ElementWalker, to place: Int) -> Bool {
        narrowed.removeAll(keepingCapacity: true)
        Self.narrow(value, namedAs: field, to: paths[place].names.dropFirst(), appendingTo: &narrowed)
        let element = narrowed
        return unsafe element.withUnsafeBytes { unsafe encoders[place].append(element: $0) }
    }

    /// Appends the walker's element without the fields of its documents that lie beside `names`.
    private static func narrow(
        _ walker: ElementWalker, namedAs field: ElementWalker, to names: ArraySlice<BSONString>,
        appendingTo bytes: inout [UInt8]
    ) {
        bytes.append(walker.type)
        unsafe bytes.append(contentsOf: Self.bytes(field.nameStart..<field.valueStart, of: field))
        let value = unsafe Self.bytes(walker.valueStart..<walker.valueEnd, of: walker)
        guard let name = names.first, walker.type == BSONType.document.rawValue else {
            return unsafe bytes.append(contentsOf: value)
        }
        let start = bytes.count
        bytes.append(littleEndian: 0 as UInt32)
        var inner = unsafe ElementWalker(value)
        if unsafe name.utf8.withUnsafeBytes({ unsafe inner.advance(toName: $0) }) {
            narrow(inner, namedAs: inner, to: names.dropFirst(), appendingTo: &bytes)
        }
        bytes.append(0)
        bytes.patch(littleEndian: UInt32(bytes.count - start), at: start)
    }

    /// Safety: the range lies within the walker's element.
    private static func bytes(_ range: Range<Int>, of walker: ElementWalker) -> UnsafeRawBufferPointer {
        unsafe UnsafeRawBufferPointer(start: walker.base + range.lowerBound, count: range.count)
    }
}

/// Gives each element the code of an earlier one with the same bytes, or the next code.
private struct DictionaryEncoder {
    private static let slotCount = 2 * Column.rowsMax
    /// An element that is not found within so many slots gets a code of its own, so colliding hashes cost no time.
    private static let probesMax = 16
    /// Of an unwound column.
    private static let rowsMax = 64 * Column.rowsMax

    private var codes: [UInt16] = []
    private var frames: [UInt8] = []
    private var starts: [Int32] = [0]
    /// Open addressing: a code plus one, or zero.
    private var slots = [UInt16](repeating: 0, count: Self.slotCount)
    private var offsets: [Int32]

    init(offsets: [Int32]) { self.offsets = offsets }

    /// Of copies, without the room that growing has left.
    var column: Column {
        Column(
            codes: codes.map(\.self), frames: frames.map(\.self), starts: starts.map(\.self),
            offsets: offsets.map(\.self))
    }

    mutating func endDocument() { offsets.append(Int32(codes.count)) }

    /// - Parameter element: no bytes for a missing field.
    /// - Returns: false when the dictionary has no room for it.
    mutating func append(element: UnsafeRawBufferPointer) -> Bool {
        guard codes.count < Self.rowsMax, starts.count < UInt16.max else { return false }
        let hash = Int(truncatingIfNeeded: unsafe XXH64.hash(element))
        for probe in 0..<Self.probesMax {
            let slot = (hash &+ probe) & (Self.slotCount - 1)
            let taken = slots[slot]
            if taken == 0 {
                slots[slot] = UInt16(starts.count)
                break
            }
            if unsafe entry(Int(taken) - 1, is: element) {
                codes.append(taken - 1)
                return true
            }
        }
        guard frames.count + element.count <= ColumnsBuilder.dictionaryBytesMax else { return false }
        codes.append(UInt16(starts.count - 1))
        frames.append(littleEndian: UInt32(element.count + 5))
        unsafe frames.append(contentsOf: element)
        frames.append(0)
        starts.append(Int32(frames.count))
        return true
    }

    @inline(__always)
    private func entry(_ code: Int, is element: UnsafeRawBufferPointer) -> Bool {
        let start = Int(starts[code])
        guard Int(starts[code + 1]) - start == element.count + 5 else { return false }
        // Safety: the entry has as many bytes behind its length as the element.
        return unsafe frames.withUnsafeBytes { frames in
            guard let own = frames.baseAddress, let other = element.baseAddress else { return true }
            return unsafe bytesAreEqual(own + start + 4, other, count: element.count)
        }
    }
}
