import ArgumentParser
import CairnBSON
import CairnFiles
import CairnTransfer

/// `cairn restore`
struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Bring a backup, or a moment of the archive, back into a running cluster.",
        discussion: """
            Without --at and --backup it is the last moment that the place has. Nothing is overwritten without --drop. \
            After an interruption the same command goes on.

                cairn restore /backups --at 2027-01-05T14:03:07Z --only shop.orders=shop.recovered
            """)

    @OptionGroup var place: BackupPlace
    @OptionGroup var cluster: ClusterOption

    @Option(help: ArgumentHelp("The moment, with its zone: 2027-01-05T14:03:07Z.", valueName: "time"))
    var at: String?

    @Option(help: ArgumentHelp("One backup as it is, by its name in 'cairn backup list'.", valueName: "name"))
    var backup: String?

    @Option(
        help: ArgumentHelp(
            "Only this database or collection, and no users; NAME=NEW gives it another name. May be repeated.",
            valueName: "name"))
    var only: [String] = []

    @Flag(help: "Replace collections, users and roles of the same names.")
    var drop = false

    @Flag(help: "Leave users and roles out.")
    var noUsers = false

    @Flag(help: "Begin anew, and do not go on with an interrupted restore.")
    var restart = false

    func run() async throws {
        var options = Restore.Options()
        do { options.selections = try only.map(Selection.init) } catch { throw ValidationError("--only: \(error)") }
        (options.replaces, options.includesUsers) = (drop, !noUsers)
        let (wish, began, progress) = (try wish(), ContinuousClock.now, TransferProgress())
        let repository = try await place.repository()
        let identity: Document = [
            "restore": .text(repository.id), "into": .text(cluster.shown), "moment": .text(at ?? backup ?? ""),
            "only": .array(BSONArray(only.map(Value.text))), "drop": .bool(drop),
        ]
        let checkpoint = Checkpoint(identity: identity, progress: progress.lines)
        if restart { checkpoint.remove() }
        let outcome = try await ClusterRunner.open(cluster) { runner in
            try await Restore.run(
                wish, from: repository, into: runner, options: options, checkpoint: checkpoint, observer: progress)
        }
        progress.note(
            "\(InspectionText.count(outcome.documentCount, "document")) of "
                + "\(InspectionText.count(outcome.collectionCount, "collection")) and "
                + "\(InspectionText.count(outcome.userCount, "user")) restored as of "
                + "\(timeText(outcome.milliseconds)), in \(began.elapsedText)")
        guard outcome.problems.isEmpty else { throw NodeCommandFailure(outcome.problems.joined(separator: "\n")) }
    }

    private func wish() throws -> RestorePoint.Wish {
        switch (at, backup) {
        case (nil, nil): return .latest
        case (let text?, nil):
            guard let time = ISO8601.milliseconds(text.replacing(" ", with: "T", maxReplacements: 1)) else {
                throw ValidationError("--at: write the time with its zone, as 2027-01-05T14:03:07Z or …T15:03:07+01:00")
            }
            return .moment(time)
        case (nil, let text?):
            guard let name = BackupName(text) else {
                throw ValidationError("--backup: '\(text)' is no backup's name; 'cairn backup list' shows them")
            }
            return .backup(name)
        case (_?, _?): throw ValidationError("give --at or --backup, not both")
        }
    }
}
