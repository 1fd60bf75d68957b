import Algorithms
import CairnBSON
import CairnBase
import CairnProtocol

/// Tells a restored cluster of the writes and commits that clients may still repeat; see `SessionMark`.
struct RecentSessions {
    /// Drivers give up a session that they have not used for so long.
    private static let lifetimeMilliseconds: Int64 = 30 * 60_000

    private let point: RestorePoint
    private let cluster: any CommandRunner
    /// The last of each session's writes and of its transactions.
    private var marks: [[Value]: SessionMark] = [:]

    init(_ point: RestorePoint, _ cluster: any CommandRunner) { (self.point, self.cluster) = (point, cluster) }

    private func isRecent(_ version: Version) -> Bool {
        point.version.milliseconds - version.milliseconds < Self.lifetimeMilliseconds
    }

    func restoreThoseOfBackup() async throws {
        for object in point.manifest.sessions where isRecent(point.manifest.version) {
            try await send(try await point.repository.require(object.name, checksum: object.checksum))
        }
    }

    mutating func add(_ event: ArchiveEvent) {
        guard isRecent(event.version), let mark = event.session, let stamp = mark.stamp else { return }
        let key: [Value] = [.binary(stamp.uuid), .bool(mark.isTransaction)]
        if marks[key]?.stamp?.transactionNumber ?? .min < stamp.transactionNumber { marks[key] = mark }
    }

    mutating func flush() async throws {
        try await send(marks.values.map(\.document))
        marks = [:]
    }

    private func send(_ marks: [Document]) async throws {
        for batch in marks.chunks(ofCount: SessionMark.countMax) {
            try await cluster.run(["cairnRestoreSessions": .array(BSONArray(batch.map(Value.document)))], in: "admin")
        }
    }
}
