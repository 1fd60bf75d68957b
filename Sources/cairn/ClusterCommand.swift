import ArgumentParser
import CairnBSON
import CairnClient

/// `cairn cluster`: what holds for all nodes.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Change a running cluster as a whole.", subcommands: [Replicas.self])

    /// `cairn cluster replicas`
    struct Replicas: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Set how many copies of everything there are, and wait until there are.",
            discussion: "Reads and writes go on meanwhile. Leave cluster.replicas in the configuration as it is.")
        @Argument(help: "1, 3, 5 or 7.") var count: Int
        @OptionGroup var cluster: ClusterOption
        @OptionGroup var patience: PatienceOption

        func run() async throws {
            _ = try await cluster.ask(["cairnSetReplicas": 1, "replicas": .int64(Int64(count))])
            let deadline = ContinuousClock.now + .seconds(patience.wait)
            var last: Int?
            repeat {
                if let status = try? await cluster.status(), status.layout.replicas == count {
                    let (done, all) = (status.placedGroups, status.groupCount)
                    let copies = count == 1 ? "one copy" : "\(count) copies"
                    if done != last { cluster.report("\(done) of \(all) groups have \(copies)", done: done, of: all) }
                    if done == all { return }
                    last = done
                }
                try await Task.sleep(for: .milliseconds(250))
            } while ContinuousClock.now < deadline
            throw NodeCommandFailure("not done after \(patience.wait) s; it goes on, run the command again to watch it")
        }
    }
}
