import ArgumentParser
import CairnBSON
import CairnClient
import CairnFiles
import CairnTransfer

/// `cairn migrate`
struct Migrate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Copy a running MongoDB into the cluster, and follow its changes.",
        discussion: """
            It first lists all that cannot come along, and copies nothing until that is changed or skipped. Then it \
            follows MongoDB until it is interrupted; the same command goes on. To switch, stop the programs that \
            write, and run it with --verify.
            """)

    @Option(help: ArgumentHelp("MongoDB's connection string: a replica set, or a sharded cluster.", valueName: "uri"))
    var from: String

    @OptionGroup var cluster: ClusterOption

    @Option(
        help: ArgumentHelp(
            "Leave out a database, a collection, or what the check has named. May be repeated.", valueName: "name"))
    var skip: [String] = []

    @Flag(help: "Only check.")
    var check = false

    @Flag(help: "Catch up, compare every document, say whether to switch, and end.")
    var verify = false

    @Flag(help: "Forget an earlier run. What that has copied is in the way then.")
    var restart = false

    func run() async throws {
        let (server, progress) = (try await MongoRunner(from), TransferProgress())
        // Without users and options, which may change between runs.
        let hosts = [from, cluster.address].map { text in
            Value.text(
                text.split(separator: "@").last?.trimmingPrefix("mongodb://").prefix { $0 != "/" }.lowercased() ?? "")
        }
        let checkpoint = Checkpoint(identity: ["migrate": .array(BSONArray(hosts))], progress: progress.lines)
        if restart { checkpoint.remove() }
        do {
            try await ClusterRunner.open(cluster) { runner in
                let migration = try await Migration(
                    from: server, into: runner, skipping: skip, checkpoint: checkpoint, observer: progress)
                try await carryOut(migration, progress)
            }
        } catch let obstacles as Obstacles {
            progress.lines.clear()
            for obstacle in obstacles.all { print("\(obstacle.name): \(obstacle.reason)") }
            let flags = obstacles.all.map { "--skip '\($0.name.replacing("'", with: "'\\''"))'" }.joined(separator: " ")
            throw NodeCommandFailure("these cannot come along; change them, or leave them out with\n  \(flags)")
        }
    }

    private func carryOut(_ migration: Migration, _ progress: TransferProgress) async throws {
        let (began, found) = (ContinuousClock.now, try await migration.check())
        let counts = [(found.collections, "collection"), (found.users, "user"), (found.roles, "role")]
        progress.note("all can come along: \(counts.map { InspectionText.count($0, $1) }.joined(separator: ", "))")
        guard !check else { return }
        try await migration.copy()
        progress.note("all is copied after \(began.elapsedText)")
        guard !verify else { return try await compare(migration, progress) }
        progress.note("following MongoDB; to switch, stop its writers, interrupt this, and run it again with --verify")
        var shown: (at: ContinuousClock.Instant, lag: Int, changes: Int)?
        try await migration.follow { lag, changes in
            if let shown, .now - shown.at < .seconds(shown.lag == lag && shown.changes == changes ? 60 : 2) { return }
            shown = (.now, lag, changes)
            progress.note("\(lag) s behind, \(InspectionText.count(changes, "change")) applied")
        }
    }

    private func compare(_ migration: Migration, _ progress: TransferProgress) async throws {
        let comparison = try await Comparison(migration)
        progress.lines.clear()
        guard comparison.writeCount == 0 else {
            throw NodeCommandFailure(
                "do not switch yet: MongoDB had \(InspectionText.count(comparison.writeCount, "change")) while it was "
                    + "compared; stop its writers, and run this again")
        }
        for difference in comparison.differences { print(difference) }
        guard comparison.differences.isEmpty else {
            throw NodeCommandFailure(
                "do not switch: drop what differs from the cluster, and run this again to copy it anew")
        }
        print(
            "both sides have the same \(InspectionText.count(comparison.documentCount, "document")) in "
                + "\(InspectionText.count(comparison.collectionCount, "collection")): switch now")
    }
}
