/// Slows down the guessing of passwords.
///
/// After a few wrong passwords for one user from one address, the next proof from there is looked at only after a pause
/// that doubles. The pause is the same for a right and a wrong one, and for any number of connections. From other
/// addresses the user logs in as before.
package struct LoginThrottle: Sendable {
    package static let freeFailures = 3
    package static let pauseNanosecondsMax: UInt64 = 4_000_000_000
    private static let firstPauseNanoseconds: UInt64 = 125_000_000
    private static let memoryNanoseconds: UInt64 = 10 * 60 * 1_000_000_000
    static let keysMax = 20_000

    /// A hash, so that a long name costs no more memory than a short one. Its seed is the process's secret.
    package struct Key: Hashable, Sendable {
        private let hash: Int

        package init(_ user: Name, from address: IPAddress?) {
            var hasher = Hasher()
            hasher.combine(user)
            hasher.combine(address?.origin)
            hash = hasher.finalize()
        }
    }

    private struct Failures {
        var count: Int
        var lastAt: UInt64
    }

    /// When the newer half is full it becomes the older one, so the table is bounded and nothing is searched.
    private var newer: [Key: Failures] = [:]
    private var older: [Key: Failures] = [:]

    package init() {}

    var count: Int { newer.count + older.count }

    /// How long until the next proof may be looked at; 0 for now.
    package func pause(for key: Key, now: UInt64) -> UInt64 {
        guard let failures = newer[key] ?? older[key], failures.count >= Self.freeFailures else { return 0 }
        let doublings = min(failures.count - Self.freeFailures, 16)
        let end = failures.lastAt + min(Self.firstPauseNanoseconds << doublings, Self.pauseNanosecondsMax)
        return end > now ? end - now : 0
    }

    package mutating func noteFailure(of key: Key, now: UInt64) {
        let former = (newer[key] ?? older[key]).flatMap { $0.lastAt + Self.memoryNanoseconds > now ? $0.count : nil }
        if newer.count >= Self.keysMax / 2 { (older, newer) = (newer, [:]) }
        newer[key] = Failures(count: (former ?? 0) + 1, lastAt: now)
    }

    package mutating func noteSuccess(of key: Key) { (newer[key], older[key]) = (nil, nil) }
}
