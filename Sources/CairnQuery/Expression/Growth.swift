import CairnBSON

/// Counts what an operator builds while that grows: against the size of a value, and the memory and time of the run.
///
/// The frame of an evaluation sees to some times the bytes of an operator's operands. Whatever can come to more goes
/// through here, element by element. Below 16 KiB that is a comparison.
struct Growth {
    private var valueBytes = 0
    private var keptBytes = 0
    /// Of both together, at the last look.
    private var countedBytes = 0
    /// What the frame has taken for the operator already.
    private var prepaidBytes = 0
    private var share: MemoryShare?

    private static let bytesBetweenLooks = 16 << 10
    /// What an element takes in an array of values, and in a set or a dictionary, whose tables may be half empty.
    static let bytesOfElement = MemoryLayout<Value>.stride
    static let bytesOfMember = 2 * bytesOfElement

    /// Notes bytes of an operand, for which the frame has taken working memory that need not be taken again.
    @inline(__always)
    mutating func work(on bytes: Int) { prepaidBytes &+= bytes &* ExpressionFrame.workingBytesPerByte }

    /// Notes that the operator's result has so many bytes by now.
    ///
    /// - Throws: code 10334 for a value that is too large, 146 when the memory has no room, and what ends the run.
    @inline(__always)
    mutating func reach(_ bytes: Int) throws(QueryError) {
        valueBytes = bytes
        if bytes &+ keptBytes &- countedBytes > Self.bytesBetweenLooks { try look() }
    }

    /// Notes more bytes that the operator keeps beside its result until it ends.
    ///
    /// - Throws: as ``reach(_:)``.
    @inline(__always)
    mutating func keep(_ bytes: Int) throws(QueryError) {
        keptBytes += bytes
        try reach(valueBytes)
    }

    /// The elements of an array, each at hand.
    mutating func elements(of array: BSONArray) throws(QueryError) -> [Value] {
        work(on: array.document.byteCount)
        var elements: [Value] = []
        for element in array {
            try keep(Self.bytesOfElement)
            elements.append(element)
        }
        return elements
    }

    /// The operator's result, of these elements.
    mutating func array(of elements: some Sequence<Value>) throws(QueryError) -> Value {
        var result = ArrayBuilder()
        for element in elements {
            result.append(element)
            try reach(result.byteCount)
        }
        return .array(result.finish())
    }

    @inline(never)
    private mutating func look() throws(QueryError) {
        let bytes = valueBytes + keptBytes
        try WorkMeter.pass((bytes - countedBytes) >> 6)
        countedBytes = bytes
        try ExpressionFrame.checkSize(valueBytes)
        try ExpressionFrame.checkHeld(keptBytes)
        // A buffer that outgrows its place is there twice while it moves.
        let needed = 2 * valueBytes + keptBytes - prepaidBytes
        guard needed > ExpressionFrame.grantedBytesMin else { return }
        let share = share ?? MemoryShare(WorkMeter.current?.memory)
        self.share = share
        try share.hold(needed)
    }
}
