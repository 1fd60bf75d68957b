import ArgumentParser
import CBuildInfo
import CairnProtocol
import CairnServer

/// The one executable: each subcommand has a file of its own beside this one.
@main
struct Cairn: AsyncParsableCommand {
    // Safety: the C function returns a string literal.
    private static let commit = unsafe String(cString: cairn_commit())

    static let configuration = CommandConfiguration(
        commandName: "cairn",
        abstract: "A document database: MongoDB's wire protocol, Raft's guarantees, one binary.",
        discussion: """
            A database of one node, with its data in a folder:   cairn serve --data DIR
            A node of a cluster:                                 cairn serve --config FILE --node N --data DIR
            A cluster of three on this machine:                  scripts/cluster up
            """,
        version: "\(CairnVersion.current) (commit \(commit), level \(Level.known.upperBound))",
        subcommands: [
            Serve.self, Route.self, Status.self, Bench.self, Inspect.self, Key.self, NodeCommand.self, Leader.self,
            ClusterCommand.self, Recover.self, UserCommand.self, CertificateCommand.self, Watch.self,
            Find.self, Run.self, Import.self, Export.self, Convert.self, BackupCommand.self, RestoreCommand.self,
            Migrate.self,
        ])
}
