/// Until when an operation is repeated, and how long it waits between attempts.
///
/// Commands to a node's router, commits, whole transactions and change streams all repeat by this. Each of them only
/// decides which errors another attempt may mend.
struct RetryState {
    enum Backoff {
        /// The first retry follows at once, since another node may well answer. Later ones wait for so long.
        case constant(Duration)
        /// For conflicts: the wait begins at the length of the attempt and doubles, with jitter. The more clients
        /// contend, the longer each attempt takes, and so the further they spread.
        case exponential(upTo: Duration)

        /// Before a retry that `retries` others have preceded.
        func pause(afterRetries retries: Int, attemptTook attempt: Duration) -> Duration {
            switch self {
            case .constant(let pause): retries == 0 ? .zero : pause
            case .exponential(let limit):
                min(max(attempt, .milliseconds(1)) * (1 << min(retries, 9)), limit) * Double.random(in: 0.5...1.5)
            }
        }

        /// After a node has failed, or has no connection free.
        static let failover = constant(.milliseconds(20))
    }

    private let deadline: ContinuousClock.Instant
    private let backoff: Backoff
    private var attemptBegan = ContinuousClock.now
    private var retries = 0

    init(timeout: Duration, backoff: Backoff) {
        deadline = attemptBegan + timeout
        self.backoff = backoff
    }

    var timeLeft: Duration { deadline - .now }

    /// Waits until the next attempt is due. A cancelled task does not wait; the attempt is to notice that and fail.
    ///
    /// - Returns: false if the deadline has passed, so that no attempt is to follow.
    mutating func backOff() async -> Bool {
        let pause = min(backoff.pause(afterRetries: retries, attemptTook: .now - attemptBegan), timeLeft)
        if pause > .zero { try? await Task.sleep(for: pause) }
        retries += 1
        attemptBegan = .now
        return attemptBegan < deadline
    }
}
