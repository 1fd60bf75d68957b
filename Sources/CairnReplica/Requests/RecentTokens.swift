/// The last 10,000 to 20,000 numbers that it was given.
struct RecentTokens {
    private static let generationCount = 10_000

    private var newer: Set<UInt64> = []
    private var older: Set<UInt64> = []

    mutating func insert(_ token: UInt64) {
        if newer.count == Self.generationCount { (older, newer) = (newer, []) }
        newer.insert(token)
    }

    func contains(_ token: UInt64) -> Bool { newer.contains(token) || older.contains(token) }
}
