import CairnBase
import CairnProtocol

/// What `/metrics` says of change streams and of the logs that they read.
struct StreamMetrics: Sendable {
    private var open = 0
    private var lagMilliseconds: UInt64 = 0
    private var logs: [(group: GroupID, bytes: UInt64, recordings: Int, oldest: Version?)] = []

    init(of node: Node) async {
        for loop in node.loops { await add(loop) }
        logs.sort { $0.group < $1.group }
    }

    private mutating func add(_ loop: isolated NodeLoop) {
        let counts = loop.router.streams.counts
        open += counts.open
        lagMilliseconds = max(lagMilliseconds, counts.lagMilliseconds)
        logs += loop.replicas.table.groupsInOrder.filter(\.database.catalog.hasChangeLog).map {
            ($0.group, $0.database.retention.byteCount, $0.database.catalog.recordingCount, $0.oldestChange)
        }
    }

    func append(to page: inout PrometheusText, _ configuration: NodeConfiguration) {
        page.add("cairn_change_streams_open", .gauge, "Change streams of this node's clients.", open)
        page.add(
            "cairn_change_stream_lag_milliseconds", .gauge, "How far the slowest of them is behind.", lagMilliseconds)
        func label(_ group: GroupID) -> String { "group=\"\(group.rawValue)\"" }
        page.add(
            "cairn_change_log_bytes", .gauge, "Bytes of tables that the group's log of changes has.",
            logs.map { (label($0.group), "\($0.bytes)") })
        page.add(
            "cairn_change_log_recordings", .gauge, "Collections and databases whose changes the group records.",
            logs.map { (label($0.group), "\($0.recordings)") })
        let now = UInt64(clamping: LoopClock.wallMilliseconds)
        page.add(
            "cairn_change_log_age_seconds", .gauge, "The age of its oldest change, as its leader has last seen it.",
            logs.compactMap { log in
                log.oldest.map { (label(log.group), "\((now - min(now, VersionClock.milliseconds(of: $0))) / 1_000)") }
            })
        page.add(
            "cairn_change_log_keep_seconds", .gauge, "change-streams.keep-seconds.", configuration.changesKeptSeconds)
        page.add("cairn_change_log_keep_bytes", .gauge, "change-streams.keep-bytes.", configuration.changeLogBytesMax)
    }
}
