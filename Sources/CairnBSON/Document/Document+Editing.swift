// A document is immutable bytes. Editing makes new bytes, in one pass, with the untouched elements copied verbatim.
extension Document {
    /// Gives `name` a value: in place of its first element, or as a new last one.
    public mutating func set(_ name: String, _ value: Value) { self = replacing(name, with: value) }

    /// A document in which `name` has that value, where its first element was, or at the end.
    public func replacing(_ name: String, with value: Value) -> Document {
        guard let old = element(named: name) else { return appending(name, value) }
        return replacing(old, with: value, extraCapacity: old.bytes.count + 64)
    }

    /// A document in which `element`, one of its own, has given way to a value, or is gone where that is nil.
    package func replacing(_ element: Element, with value: Value?, extraCapacity: Int) -> Document {
        var builder = DocumentBuilder(capacity: byteCount - element.bytes.count + extraCapacity)
        builder.append(rawElements: bytes[(bytes.startIndex + 4)..<element.bytes.startIndex])
        if let value { builder.append(element.name, value) }
        builder.append(rawElements: bytes[element.bytes.endIndex..<(bytes.endIndex - 1)])
        return builder.finish()
    }

    /// A document with one more element at its end; a name that exists then exists twice.
    public func appending(_ name: String, _ value: Value) -> Document {
        var builder = DocumentBuilder(capacity: byteCount + name.utf8.count + 64)
        builder.append(elementsOf: self)
        builder.append(name, value)
        return builder.finish()
    }

    /// A document with one more element before all others, as `_id` has to be.
    public func prepending(_ name: String, _ value: Value) -> Document {
        var builder = DocumentBuilder(capacity: byteCount + name.utf8.count + 64)
        builder.append(name, value)
        builder.append(elementsOf: self)
        return builder.finish()
    }

    /// A document without the elements of that name.
    public func removing(_ name: String) -> Document {
        guard contains(name) else { return self }
        var builder = DocumentBuilder(capacity: byteCount)
        for element in self where !element.isNamed(name) { builder.append(element: element) }
        return builder.finish()
    }

    /// A document with no more than the elements of these names, in the document's order.
    public func keeping(_ names: [BSONString]) -> Document {
        var builder = DocumentBuilder(capacity: 128)
        copyElements(names, to: &builder.bytes)
        return builder.finish()
    }

    /// Appends the bytes of the elements of these names, in the document's order.
    public func copyElements(_ names: [BSONString], to kept: inout [UInt8]) {
        unsafe bytes.withUnsafeBytes { frame in
            var walker = unsafe ElementWalker(frame)
            if names.count == 1 {
                // A document has a name once: who looks for one is done with it.
                let isThere = unsafe names[0].utf8.withUnsafeBytes { unsafe walker.advance(toName: $0) }
                if isThere { unsafe kept.append(contentsOf: frame[walker.start..<walker.valueEnd]) }
                return
            }
            // A bit for the length of each name: most elements are passed for theirs.
            var lengths: UInt64 = 0
            for place in names.indices { lengths |= 1 &<< UInt64(truncatingIfNeeded: names[place].utf8.count) }
            // Neighbours are copied together.
            var run = 0..<0
            while walker.advance() {
                guard (lengths &>> UInt64(truncatingIfNeeded: walker.nameCount)) & 1 != 0 else { continue }
                var place = 0
                while place < names.count, unsafe !names[place].utf8.withUnsafeBytes({ unsafe walker.nameIs($0) }) {
                    place += 1
                }
                guard place < names.count else { continue }
                if run.upperBound == walker.start {
                    run = run.lowerBound..<walker.valueEnd
                } else {
                    unsafe kept.append(contentsOf: frame[run])
                    run = walker.start..<walker.valueEnd
                }
            }
            unsafe kept.append(contentsOf: frame[run])
        }
    }

    public mutating func remove(_ name: String) { self = removing(name) }

    /// Adds an element at the end.
    public mutating func append(_ name: String, _ value: Value) { self = appending(name, value) }

    /// Whether the elements' bytes are these.
    public func hasElements(_ elements: [UInt8]) -> Bool {
        guard bytes.count == elements.count + 5 else { return false }
        return unsafe bytes.withUnsafeBytes { frame in
            unsafe elements.withUnsafeBytes { elements in
                guard let left = frame.baseAddress, let right = elements.baseAddress else { return true }
                return unsafe bytesAreEqual(left + 4, right, count: elements.count)
            }
        }
    }

    /// The elements' bytes without the frame around them.
    public var elementBytes: ArraySlice<UInt8> {
        bytes.count > 5 ? bytes[(bytes.startIndex + 4)..<(bytes.endIndex - 1)] : []
    }
}
