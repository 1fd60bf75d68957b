/// Finds a few top-level fields with one walk over each document, where a lookup by name would take one for each.
package struct FieldFinder {
    /// An element is compared with each name of its length, so there must be few.
    package static let namesMax = 16
    /// Names are copied, which has to take no time.
    private static let nameBytesMax = 63

    /// Where a document has the fields. It holds no reference, so that none is counted when it is handed on.
    package struct Places {
        /// For each name, where its first element begins; 0 if there is none.
        fileprivate var positions = SIMD16<Int32>()
        /// How many elements the walk took.
        package fileprivate(set) var passed = 0

        /// Where the first element of a name begins; 0 if there is none.
        func position(_ number: Int) -> Int { Int(positions[number]) }

        /// The value of the first element of a name, in the document that these are the places of.
        package func value(_ number: Int, in document: Document) -> Value? {
            let position = position(number)
            guard position > 0 else { return nil }
            return unsafe document.bytes.withUnsafeBytes { frame in
                // The step checks the element again, so that another document gives a wrong value and no worse.
                var walker = unsafe ElementWalker(frame)
                walker.resume(at: position)
                guard walker.advance() else { return nil }
                return walker.value(in: document.bytes)
            }
        }
    }

    /// Each name behind a byte with its length.
    private var names: [UInt8] = []
    private var count = 0
    /// A bit for the length of each name: most elements are passed for theirs.
    private var lengths: UInt64 = 0

    package init() {}

    /// The number by which a name's value is asked for; nil if there is no room for the name.
    package mutating func add(_ name: BSONString) -> Int? {
        var start = 0
        for number in 0..<count {
            let end = start + 1 + Int(names[start])
            if names[start + 1..<end] == name.utf8 { return number }
            start = end
        }
        guard count < Self.namesMax, name.utf8.count <= Self.nameBytesMax else { return nil }
        names += [UInt8(name.utf8.count)] + name.utf8
        lengths |= 1 << name.utf8.count
        count += 1
        return count - 1
    }

    /// Walks until all names are found.
    package func places(in document: Document) -> Places {
        unsafe document.bytes.withUnsafeBytes { frame in unsafe places(inFrame: frame) }
    }

    @inline(__always)
    func places(inFrame frame: UnsafeRawBufferPointer) -> Places {
        unsafe names.withUnsafeBytes { names in
            var walker = unsafe ElementWalker(frame)
            var (places, missing) = (Places(), count)
            while missing > 0, walker.advance() {
                places.passed &+= 1
                guard (lengths >> walker.nameCount) & 1 != 0,
                    let number = unsafe number(ofNameAt: walker, among: names), places.positions[number] == 0
                else { continue }
                places.positions[number] = Int32(clamping: walker.start)
                missing &-= 1
            }
            return places
        }
    }

    @inline(__always)
    private func number(ofNameAt walker: ElementWalker, among names: UnsafeRawBufferPointer) -> Int? {
        var start = 0
        for number in 0..<count {
            // Safety: `add` has written that many names, each as long as its first byte says.
            let end = unsafe start &+ 1 &+ Int(names[start])
            if unsafe walker.nameIs(.init(rebasing: names[start &+ 1..<end])) { return number }
            start = end
        }
        return nil
    }
}
