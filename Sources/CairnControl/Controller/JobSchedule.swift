/// Which jobs run, and when each of the others may start again.
struct JobSchedule {
    private let settings: ControlSettings
    private var startedAt: [ControlJob: UInt64] = [:]
    private var pausedUntil: [ControlJob: UInt64] = [:]

    init(_ settings: ControlSettings) { self.settings = settings }

    /// Marks the job as running, unless it runs already or is paused.
    mutating func start(_ job: ControlJob, at now: UInt64) -> Bool {
        guard startedAt[job] == nil, now >= pausedUntil[job, default: 0] else { return false }
        startedAt[job] = now
        return true
    }

    /// - Parameter longestFailure: how long the longest of the job's failed attempts took; nil if none failed.
    mutating func finish(_ job: ControlJob, at now: UInt64, longestFailure: UInt64?) {
        guard let began = startedAt.removeValue(forKey: job) else { preconditionFailure("\(job) was not running") }
        switch job {
        case .reviewLayout, .recoverTransactions: break
        case .repairCatalog:
            // A large catalog that keeps changing is read for a tenth of the time, and at least every ten ticks.
            pausedUntil[job] = began + 10 * min(now - began, settings.ticks(1))
        case .shardCollections:
            // A failed copy was in the way of clients, or filled a disk: such attempts get a tenth of the time at most.
            pausedUntil[job] = now + (longestFailure.map { max(settings.ticks(60), 9 * $0) } ?? settings.ticks(10))
        case .rebuildIndexes: pausedUntil[job] = now + settings.ticks(longestFailure == nil ? 3 : 15)
        }
    }
}
