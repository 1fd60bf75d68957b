/// Exponential backoff for an optimistic attempt, counted in occasions and not in time: after each failure in a row,
/// twice as many occasions with the same key go the safe way at once.
package struct AttemptBackoff<Key: Hashable & Sendable>: Sendable {
    private struct Failures {
        var count: Int
        /// Occasions that go by before the next attempt.
        var pause: Int
    }

    private var failures: [Key: Failures] = [:]

    private static var keysMax: Int { 1_000 }
    /// The longest pause is 63.
    private static var doublingsMax: Int { 6 }

    package init() {}

    /// Whether to make the attempt on this occasion, which is counted. While nothing fails, no key is worked out.
    package mutating func allows(_ key: @autoclosure () -> Key) -> Bool {
        guard !failures.isEmpty, let place = failures.index(forKey: key()), failures.values[place].pause > 0 else {
            return true
        }
        failures.values[place].pause -= 1
        return false
    }

    /// A single failure brings no pause: it may have been chance, or have mended its own cause.
    package mutating func note(succeeded: Bool, _ key: @autoclosure () -> Key) {
        if succeeded {
            if !failures.isEmpty { failures[key()] = nil }
            return
        }
        if failures.count >= Self.keysMax { failures = [:] }
        let key = key()
        let before = min(failures[key]?.count ?? 0, Self.doublingsMax)
        failures[key] = Failures(count: before + 1, pause: (1 << before) - 1)
    }
}
