import CairnBSON

/// What one evaluation works on: the document and the variables bound so far.
struct ExpressionFrame {
    let root: Document
    var slots: [Value?]
    /// Where a ``ColumnExpression`` is evaluated, its operands and the row at hand.
    var columns: [ClassValues] = []
    var row = 0
    private let seed: UInt64
    /// Bytes of values that wait for others to be computed, and of those that are being made.
    private var heldBytes = 0
    /// Held bytes up to which nobody has to be asked.
    private var grantedBytes = Self.grantedBytesMin
    /// What large values take from the memory of the run, until the evaluation ends.
    private var share: MemoryShare?
    private var takenBytes = 0

    /// Values that an expression builds may grow to this; a document larger than 16 MiB cannot be answered anyway.
    static let bytesMax = 64 << 20
    /// All that one evaluation may hold at a time.
    static let heldBytesMax = 256 << 20
    /// An evaluation that holds less than this takes it from nobody.
    static let grantedBytesMin = 1 << 20
    /// What an operator gets to work with for each byte of its operands; a ``Growth`` takes more.
    static let workingBytesPerByte = 4

    init(root: Document, slotCount: Int, seed: UInt64) {
        self.root = root
        slots = slotCount == 0 ? [] : Array(repeating: nil, count: slotCount)
        self.seed = seed
    }

    /// What an operator made, once its size is known to be fine. Gives back what the operator worked with.
    @inline(__always)
    mutating func checked(_ value: Value?) throws(QueryError) -> Value? {
        if takenBytes > grantedBytes {
            try share?.hold(grantedBytes)
            takenBytes = grantedBytes
        }
        let bytes = Self.size(value)
        if bytes > 1024 {
            try Self.checkSize(bytes)
            try count(bytes: bytes)
        }
        return value
    }

    /// What a value takes, roughly; nothing for what is small.
    static func size(_ value: Value?) -> Int {
        switch value {
        case .document(let document)?: document.byteCount
        case .array(let array)?: array.document.byteCount
        case .string(let text)?, .symbol(let text)?, .javaScript(let text)?: text.utf8.count
        case .binary(let binary)?: binary.data.count
        default: 0
        }
    }

    @inline(__always)
    func count(_ steps: Int = 1) throws(QueryError) { try WorkMeter.count(steps) }

    @inline(__always)
    func count(bytes: Int) throws(QueryError) { try WorkMeter.count(bytes: bytes) }

    /// Counts the work of an operator that looks at all of its operands, each byte of which may be an element's, and sees to the memory
    /// that it needs.
    @inline(__always)
    mutating func prepareOperator(on bytes: Int) throws(QueryError) {
        try WorkMeter.count(2 &+ bytes >> 4)
        if bytes > Self.grantedBytesMin / Self.workingBytesPerByte {
            try take(heldBytes + bytes * (1 + Self.workingBytesPerByte))
        }
    }

    /// Notes bytes that stay in memory until they are released.
    @inline(__always)
    mutating func hold(_ bytes: Int) throws(QueryError) {
        heldBytes += bytes
        if heldBytes > grantedBytes { try grant() }
    }

    @inline(__always)
    mutating func release(_ bytes: Int) { heldBytes -= bytes }

    /// Notes that a value which is being made, and of which `held` bytes are held, has so many now.
    @inline(__always)
    mutating func grow(_ held: inout Int, to bytes: Int) throws(QueryError) {
        try Self.checkSize(bytes)
        try hold(bytes - held)
        held = bytes
    }

    @inline(never)
    private mutating func grant() throws(QueryError) {
        try Self.checkHeld(heldBytes)
        try take(heldBytes)
        grantedBytes = heldBytes
    }

    /// Takes memory up to so many bytes in all.
    @inline(never)
    private mutating func take(_ bytes: Int) throws(QueryError) {
        if bytes <= takenBytes { return }
        let share = share ?? MemoryShare(WorkMeter.current?.memory)
        self.share = share
        try share.hold(bytes)
        takenBytes = bytes
    }

    static func checkHeld(_ count: Int) throws(QueryError) {
        if count > heldBytesMax {
            throw QueryError(
                .exceededMemoryLimit, "what an expression computes with exceeds \(heldBytesMax) bytes together")
        }
    }

    static func checkSize(_ count: Int) throws(QueryError) {
        if count > Self.bytesMax {
            throw QueryError(.bsonObjectTooLarge, "an expression's value exceeds \(Self.bytesMax) bytes")
        }
    }

    /// Bounds the nesting of a value that grows step by step.
    func checkDepth(_ value: Value?) throws(QueryError) {
        switch value {
        case .document(let document)?: try checkDepth(document)
        case .array(let array)?: try checkDepth(array.document)
        default: break
        }
    }

    private func checkDepth(_ document: Document) throws(QueryError) {
        if document.exceedsDepth(Document.depthMax) {
            throw QueryError(.overflow, "an expression's value is nested more than \(Document.depthMax) levels deep")
        }
    }

    /// A number in [0, 1) that depends on the query's seed, the place in the query and the document, and on nothing
    /// that differs between two runs.
    func random(salt: UInt64) -> Double {
        var state = seed ^ salt &* 0x9E37_79B9_7F4A_7C15
        for byte in root.bytes.prefix(64) { state = (state ^ UInt64(byte)) &* 0x100_0000_01B3 }
        state = (state ^ (state >> 30)) &* 0xBF58_476D_1CE4_E5B9
        state = (state ^ (state >> 27)) &* 0x94D0_49BB_1331_11EB
        return Double((state ^ (state >> 31)) >> 11) * 0x1p-53
    }
}
