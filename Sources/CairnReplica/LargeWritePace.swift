import CairnDatabase
import CairnReplication

/// How much of one loop the large writes of all its groups have.
///
/// A single insert passes the loops of router, leader and follower six times, and each time it may wait for a share of
/// a large write. So while somebody asks for little, shares are short, and each is followed by a pause in which
/// followers and disks do their part of it. Without such a bystander large writes go at full speed.
public final class LargeWritePace {
    static let shareNanoseconds: UInt64 = 3_000_000
    static let shortShareNanoseconds: UInt64 = 1_000_000
    static let shortShareBytes = 256 << 10
    /// For so long after a small request the next one is expected.
    static let bystanderNanoseconds: UInt64 = 500_000_000
    /// What a byte adds to the pause: every node copies it into its log, its memtable and its tables.
    static let byteNanoseconds: UInt64 = 16
    static let groupsMax = 5
    /// The engine's write pressure from which a pause goes on.
    static let pressureMax = 0.5
    static let pauseNanosecondsMax: UInt64 = 1_000_000_000

    /// Large writes that have begun and have no answer yet.
    var underWay = 0
    private var bystanderUntil: UInt64 = 0
    private var pausesEndAt: UInt64 = 0

    public init() {}

    /// Notes a request that this loop carries out or passes on.
    ///
    /// Only what comes during a large write counts: a client that reads and then writes much waits for nobody.
    public func note(_ request: GroupRequest, to group: GroupID, _ clock: any RouterClock) {
        guard underWay > 0, group != .meta, request.isSmall else { return }
        bystanderUntil = clock.nanoseconds &+ Self.bystanderNanoseconds
    }

    func hasBystander(at now: UInt64) -> Bool { now < bystanderUntil }

    /// When a group may go on after a share; nil for at once. Pauses follow each other, so that groups take turns.
    ///
    /// - Parameter groups: of the collection. They do their shares side by side, and this node follows them, too.
    func pause(afterShareFrom began: UInt64, to ended: UInt64, bytes: Int, groups: Int) -> UInt64? {
        guard hasBystander(at: ended) else { return nil }
        // A share that took longer has waited for the processor, or has the bytes to show for it.
        let work = min(ended &- began, Self.shareNanoseconds)
        let pause = work &* UInt64(min(groups, Self.groupsMax)) &+ UInt64(bytes) &* Self.byteNanoseconds
        pausesEndAt = min(max(pausesEndAt, ended) &+ pause, ended &+ Self.pauseNanosecondsMax)
        return pausesEndAt
    }
}

extension GroupRequest {
    /// Whether it looks like what a client expects to be answered at once.
    fileprivate var isSmall: Bool {
        switch operation {
        case .find, .count, .findAndModify: body.byteCount < 1 << 10
        case .insert, .update, .delete:
            documents.count == 1 && documents[0].byteCount < 64 << 10 && !isAboutMany(documents[0])
        default: false
        }
    }
}
