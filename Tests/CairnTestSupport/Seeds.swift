import Foundation

/// Which seeds the simulations and the randomised tests run.
///
/// `scripts/test` makes `CAIRN_FIRST_SEED` from the commit, so each change meets histories that no run before has had.
public enum Seeds {
    private static let environment = ProcessInfo.processInfo.environment

    /// `CAIRN_SEED`: the one seed to run, with its story.
    public static let only = environment["CAIRN_SEED"].flatMap { UInt64($0) }

    /// `count` seeds in a row from `CAIRN_FIRST_SEED` or from 1, unless there is ``only`` one.
    public static func range(count: UInt64) -> ClosedRange<UInt64> {
        if let only { return only...only }
        let first = environment["CAIRN_FIRST_SEED"].flatMap { UInt64($0) } ?? 1
        return first...first + count - 1
    }
}
