import CairnBSON
import CairnBase
import CairnReplication
import CairnRouter
import CairnScheduling
import CairnStorage

/// The node's numbers in the text format of Prometheus.
enum MetricsPage {
    static func text(of node: Node) async -> String {
        var page = PrometheusText()
        let shared = node.shared
        page.add(
            "cairn_operations_total", .counter, "Commands of clients by kind; write statements count one by one.",
            shared.counters.all.map { ("kind=\"\($0.name)\"", "\($0.count)") })
        CommandLatencies.append(
            await node.loops.onEach { $0.dispatcher.profiler.latencies }, of: shared.commands, to: &page)
        page.add("cairn_client_connections", .gauge, "Open client connections.", shared.connectionCount.open)
        page.add(
            "cairn_client_connections_draining", .gauge, "Closed client connections whose requests are not done.",
            shared.connectionCount.draining)
        page.add(
            "cairn_client_unsent_bytes", .gauge, "Bytes of answers that clients have not taken.",
            shared.replyBytes.load(ordering: .relaxed))
        let (held, waiting) = shared.requestAdmission.withLock { ($0.heldBytes, $0.waitingCount) }
        page.add("cairn_client_request_bytes", .gauge, "Bytes of long messages that are being read or answered.", held)
        page.add("cairn_client_requests_waiting", .gauge, "Long messages that wait for room.", waiting)
        page.add(
            "cairn_resident_memory_bytes", .gauge, "Memory that the process holds.", MachineFacts.residentBytes())
        page.add(
            "cairn_event_loop_held_seconds",
            "How long the event loop worked between two looks at its sockets: everybody else waited as long.",
            bounds: HoldHistogram.bounds,
            node.loops.map { loop in
                let (cumulative, seconds) = loop.iterations.reading
                return ("loop=\"\(loop.index)\"", cumulative, seconds)
            })
        page.add(
            "cairn_audit_lost_events_total", .counter, "Events that the audit log could not take.",
            shared.audit?.lostCount.load(ordering: .relaxed) ?? 0)
        page.add(
            "cairn_log_lost_lines_total", .counter, "Lines that standard error did not take.",
            NodeLog.current.output.lostCount)
        page.add(
            "cairn_certificate_end_seconds", .gauge, "When the node's certificate ends, since 1970; 0 without one.",
            Int(shared.tls.material?.ends?.timeIntervalSince1970 ?? 0))
        page.add(
            "cairn_clock_offset_seconds", .gauge, "By how much a peer's wall clock is ahead of this node's.",
            shared.clock.offsets.map { ("peer=\"\($0.peer.rawValue)\"", "\(Double($0.milliseconds) / 1_000)") })
        page.add(
            "cairn_clock_skewed", .gauge, "1 while this node neither leads nor routes because of its wall clock.",
            shared.clock.isSkewed ? 1 : 0)
        if let space = await node.replicas.space() {
            page.add(
                "cairn_disk_free_bytes", .gauge, "Bytes free on the disk of the data folder.",
                [("", "\(space.freeBytes)")])
            page.add(
                "cairn_disk_reserve_bytes", .gauge, "Bytes that are to stay free there.",
                [("", "\(space.reserveBytes)")])
            page.add(
                "cairn_read_only", .gauge,
                "1 while the disk is nearly full and only deletes are taken, 2 when nothing is.",
                [("", "\(space.state.rawValue)")])
        }
        let groups = await node.replicas.statuses()
        func perGroup(
            _ name: String, _ kind: PrometheusText.Kind, _ help: String, _ value: (ReplicaStatus) -> String
        ) {
            page.add(name, kind, help, groups.map { ("group=\"\($0.group.rawValue)\"", value($0)) })
        }
        perGroup("cairn_raft_leader", .gauge, "1 where this node leads the group.") { $0.role.isLeader ? "1" : "0" }
        perGroup("cairn_raft_quiet", .gauge, "1 where the replica waits in silence until the group is used again.") {
            $0.isQuiet ? "1" : "0"
        }
        perGroup("cairn_replica_damaged", .gauge, "1 where the replica is being rebuilt, or stays out.") {
            $0.failure == nil ? "0" : "1"
        }
        perGroup("cairn_raft_term", .counter, "The group's term.") { "\($0.term.rawValue)" }
        perGroup("cairn_raft_commit_index", .counter, "The last committed entry known here.") {
            "\($0.commitIndex.rawValue)"
        }
        perGroup("cairn_raft_applied_index", .counter, "The last applied entry.") { "\($0.appliedIndex.rawValue)" }
        perGroup("cairn_raft_durable_index", .counter, "The last entry whose effects are in tables on the disk.") {
            "\($0.durableIndex.rawValue)"
        }
        perGroup("cairn_raft_log_bytes", .gauge, "Bytes of log kept for the group.") { "\($0.logBytes)" }
        let engines = await node.loops.collect { loop in
            loop.replicas.table.groups.map { (group: $0.key, statistics: $0.value.database.engine.statistics) }
        }
        StorageMetrics(engines: engines.sorted { $0.group < $1.group }).append(to: &page)
        let replaced = await node.loops.collect { $0.replicas.table.groupsInOrder.map(\.database.replacedBytes) }
        page.add(
            "cairn_storage_replaced_bytes", .gauge,
            "Bytes of tables that the originals of spread collections keep, for 11 minutes.", replaced.reduce(0, +))
        BackupStatus.append(BackupStatus(of: shared), to: &page)
        await SizeMetrics(of: node).append(to: &page)
        await addTransactions(of: node, to: &page)
        await StreamMetrics(of: node).append(to: &page, node.shared.configuration)
        return page.text
    }

    private static func addTransactions(of node: Node, to page: inout PrometheusText) async {
        let counts = await node.loops.onEach { $0.router.transactions.counts }
        page.add(
            "cairn_transactions_total", .counter, "Transactions of this node's clients.",
            [("started", \TransactionCounts.started), ("committed", \.committed), ("aborted", \.aborted)]
                .map { event, count in ("event=\"\(event)\"", "\(counts.reduce(0) { $0 + $1[keyPath: count] })") })
        let held = await node.replicas.transactions()
        page.add(
            "cairn_transactions_held", .gauge, "Transactions in the groups that this node leads.",
            ["open", "staged"].map { state in ("state=\"\(state)\"", "\(held.count { $0["state"] == .text(state) })") })
        func sum(_ field: String) -> Int { held.reduce(0) { $0 + Int($1[field]?.int64Exactly ?? 0) } }
        page.add("cairn_transaction_locks", .gauge, "Documents and unique values that they have locked.", sum("locks"))
        page.add("cairn_transaction_bytes", .gauge, "Bytes that they have written.", sum("bytes"))
        page.add("cairn_transaction_waiting_requests", .gauge, "Requests that wait for their end.", sum("waiting"))
    }
}
