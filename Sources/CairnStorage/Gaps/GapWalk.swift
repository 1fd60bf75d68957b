/// One walk's use of ``KnownGaps``: it is told of the deleted keys on the way, learns gaps from them, and says where
/// the walk may leap.
package struct GapWalk: Sendable {
    private let state: KnownGaps.State
    /// What the walk reads at.
    private let version: UInt64
    /// From which version on a key is deleted that the walk takes for deleted.
    private let since: UInt64

    /// Deleted keys in a row so far.
    private var passed = 0
    /// The gaps as they were when the row grew long.
    private var gaps: [KnownGaps.Gap] = []
    private var isForward = true
    /// The stretch that was walked and is no known gap yet: the bound at which it began, its last key and its keys.
    private var edge: [UInt8] = []
    private var last: [UInt8] = []
    private var weight = 0
    /// Whether that stretch goes on from a gap.
    private var isJoined = false

    /// Fewer deleted keys in a row cost less than a search.
    private static let passedMin = 8
    /// Keys that make a gap by themselves, and that lengthen one.
    private static let weightOfGap = 128
    private static let weightOfAddition = 16

    /// - Parameter state: taken before the sources of the walk were.
    init(_ state: KnownGaps.State, version: UInt64, since: UInt64) {
        (self.state, self.version, self.since) = (state, version, since)
    }

    /// For an owner without versions of its own: the count of its writes serves as one.
    package init(_ state: KnownGaps.State) { self.init(state, version: state.changes, since: state.changes) }

    /// Takes in a key that is deleted and was not written after the walk's version.
    ///
    /// - Returns: where the walk has to go on instead: at this key going forward, before it going backward.
    @inline(__always)
    mutating func pass(_ key: BorrowedBytes, forward: Bool) -> [UInt8]? {
        passed &+= 1
        return passed < Self.passedMin ? nil : follow(key, forward: forward)
    }

    package mutating func pass(_ key: ArraySlice<UInt8>, forward: Bool) -> [UInt8]? {
        key.withBorrowedBytes { pass($0, forward: forward) }
    }

    /// Ends the row: at any other key, at the walk's end, and before it is put somewhere else.
    @inline(__always)
    package mutating func endRow() {
        if passed >= Self.passedMin { endLongRow() }
        passed = 0
    }

    private mutating func endLongRow() {
        if isJoined, weight >= Self.weightOfAddition { learn() }
        gaps = []
    }

    private mutating func follow(_ key: BorrowedBytes, forward: Bool) -> [UInt8]? {
        if passed == Self.passedMin {
            (gaps, isForward, isJoined, weight) = (state.known.all, forward, false, 0)
            edge = forward ? key.copied() : key.copied() + [0]
        }
        last.removeAll(keepingCapacity: true)
        // Safety: the bytes are copied while the caller lends them.
        unsafe last.append(contentsOf: key.buffer)
        weight += 1
        guard let place = gaps.place(over: key), gaps[place].since <= version else {
            if weight >= Self.weightOfGap { learn() }
            return nil
        }
        if forward ? isOrderedBefore(edge, gaps[place].lower) : isOrderedBefore(gaps[place].upper, edge) { learn() }
        (edge, isJoined, weight) = (farEnd(ofGapsFrom: place), true, 0)
        return edge == last ? nil : edge
    }

    private func farEnd(ofGapsFrom first: Int) -> [UInt8] {
        let step = isForward ? 1 : -1
        var place = first
        while gaps.hasSeam(at: max(place, place + step)), gaps[place + step].since <= version { place += step }
        return isForward ? gaps[place].upper : gaps[place].lower
    }

    private mutating func learn() {
        let (lower, upper) = isForward ? (edge, last + [0]) : (last, edge)
        state.known.add(KnownGaps.Gap(lower: lower, upper: upper, since: since, weight: weight), foundIn: state)
        (edge, isJoined, weight) = (isForward ? upper : lower, true, 0)
    }
}
