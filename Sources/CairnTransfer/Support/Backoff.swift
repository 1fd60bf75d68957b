/// Pauses between tries: exponential with jitter, until the patience is spent.
struct Backoff {
    private let patience: Duration
    /// Counted from the first failure, since the first try may have taken hours.
    private var end: ContinuousClock.Instant?
    private var pause = Duration.milliseconds(100)

    init(patience: Duration) { self.patience = patience }

    /// - Returns: false, at once, when it is time to give up.
    mutating func wait() async throws -> Bool {
        let end = self.end ?? .now + patience
        guard .now < end else { return false }
        try await Task.sleep(for: pause * Double.random(in: 0.5...1))
        (self.end, pause) = (end, min(pause * 2, .seconds(4)))
        return true
    }
}
