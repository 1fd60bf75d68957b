import ArgumentParser
import CairnFiles
import CairnServer
import CairnTransfer
import Foundation

/// `cairn backup`
struct BackupCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Back a cluster up, and look after its backups.",
        discussion: """
            A place is a folder, or s3://BUCKET/PREFIX with the variables AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, \
            AWS_REGION and AWS_ENDPOINT_URL. Only create needs a cluster. cairn restore brings a backup back.
            """,
        subcommands: [Create.self, List.self, Verify.self, Prune.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Back up the whole cluster as it is at one moment, while clients write.",
            discussion: """
                Only what is new since the last backup at that place is copied. After an interruption the same command \
                goes on.
                """)

        @OptionGroup var place: BackupPlace
        @OptionGroup var cluster: ClusterOption

        @Flag(help: "Copy everything, and use nothing of earlier backups.")
        var full = false

        func run() async throws {
            let (began, progress) = (ContinuousClock.now, TransferProgress())
            let (store, keys) = (try place.store(), try await place.keys())
            let made = try await ClusterRunner.open(cluster) { runner in
                let source = try await BackupSource(runner)
                let repository = try await source.repository(at: store, keys: keys)
                return try await BackupRun.create(of: source, in: repository, isFull: full, observer: progress)
            }
            progress.note(
                "\(InspectionText.count(made.documentCount, "document")) of "
                    + "\(InspectionText.count(made.collectionCount, "collection")), \(size(made.documentBytes)); "
                    + "\(size(made.addedBytes)) written in \(began.elapsedText)")
            print(made.name)
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the backups, and the moments that can be restored.")

        @OptionGroup var place: BackupPlace

        func run() async throws {
            var table = Table(["backup", "collections", "documents", "size", "written"], numbers: [1, 2, 3, 4])
            var periods: [(lineage: Lineage, from: Int64, to: Int64)] = []
            try await RestorePoint.reaches(in: try await place.repository()) { reach in
                let (manifest, end) = (reach.manifest, reach.end.milliseconds)
                table.add([
                    "\(manifest.name)", "\(manifest.collectionCount)", "\(manifest.documentCount)",
                    size(manifest.documentBytes), size(manifest.addedBytes),
                ])
                if let last = periods.last, last.lineage == manifest.name.lineage, last.to >= manifest.name.milliseconds
                {
                    periods[periods.count - 1].to = max(last.to, end)
                } else if end > manifest.name.milliseconds {
                    periods.append((manifest.name.lineage, manifest.name.milliseconds, end))
                }
            }
            print(table.text)
            if !periods.isEmpty { print() }
            for period in periods { print("any moment from \(timeText(period.from)) to \(timeText(period.to))") }
        }
    }

    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Read all backups and archived changes, and name what is missing or damaged.",
            discussion: "The exit code is 0 when there is a backup and all is whole, otherwise 1.")

        @OptionGroup var place: BackupPlace

        func run() async throws {
            let progress = TransferProgress()
            let found = try await Verification(of: try await place.repository(), observer: progress)
            progress.lines.clear()
            for problem in found.problems { print(problem) }
            guard found.problems.isEmpty else {
                throw NodeCommandFailure("not all can be restored; 'cairn backup create --full' makes a whole backup")
            }
            guard found.backupCount > 0 else { throw NodeCommandFailure("no backup at \(place.place) is finished") }
            print(
                "all is whole: \(InspectionText.count(found.backupCount, "backup")), "
                    + InspectionText.count(found.changeCount, "archived change"))
        }
    }

    struct Prune: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Delete what is not needed to restore a moment within some time before now.",
            discussion: "The newest backup before that time stays, so the last one is never deleted.")

        @OptionGroup var place: BackupPlace

        @Option(help: ArgumentHelp("That time, such as 30d or 12h.", valueName: "age"))
        var keep: String

        @Flag(help: "Only say what would be deleted.")
        var dryRun = false

        func run() async throws {
            // A bare number could mean days to one and seconds to another.
            guard Int(keep) == nil, let seconds = Quantity.parse(keep, for: "keep-seconds"), seconds < 1 << 40 else {
                throw ValidationError("--keep: '\(keep)' is no time; write a number with s, min, h or d, such as 30d")
            }
            let since = Int64(Date().timeIntervalSince1970 * 1_000) - 1_000 * Int64(seconds)
            let gone = try await Retention.prune(try await place.repository(), keepingSince: since, deletes: !dryRun)
            for name in gone.backups { print(name) }
            ProgressLines(total: nil).note(
                "\(InspectionText.count(gone.backups.count, "backup")) and "
                    + "\(InspectionText.count(gone.objectCount, "object")) "
                    + (dryRun ? "would be deleted" : "deleted"))
        }
    }

    private static func size(_ bytes: Int) -> String { InspectionText.size(UInt64(clamping: bytes)) }
}

/// Where backups are, and the key to them.
struct BackupPlace: ParsableArguments {
    @Argument(help: ArgumentHelp("A folder, or s3://BUCKET/PREFIX.", valueName: "place"), completion: .directory)
    var place: String

    @Option(help: ArgumentHelp("The master key of encrypted backups.", valueName: "file"), completion: .file())
    var keyFile: String?

    @Option(help: ArgumentHelp("A command that prints that key.", valueName: "command"))
    var keyCommand: String?

    @Option(
        help: ArgumentHelp("The master key before that one. The backups get the new one.", valueName: "file"),
        completion: .file())
    var previousKeyFile: String?

    func store() throws -> any ObjectStore {
        try objectStore(at: place, environment: ProcessInfo.processInfo.environment)
    }

    func keys() async throws -> Repository.Keys {
        guard keyFile == nil || keyCommand == nil else {
            throw ValidationError("give --key-file or --key-command, not both")
        }
        let master = keyFile.map(EncryptionSource.file) ?? keyCommand.map(EncryptionSource.command)
        return Repository.Keys(
            try await master?.masterKey(), previous: try await previousKeyFile.map(EncryptionSource.file)?.masterKey())
    }

    func repository() async throws -> Repository { try await Repository(try store(), keys: try await keys()) }
}
