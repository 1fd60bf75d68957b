import ArgumentParser
import CairnBSON
import CairnClient
import CairnProtocol

/// `cairn cluster`: what holds for all nodes.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Change a running cluster as a whole.",
        subcommands: [Replicas.self, Requirements.self])

    /// `cairn cluster requirements`
    struct Requirements: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show what the cluster requires of every node, or lower it.",
            discussion: """
                The cluster requires users, tls, peers (TLS between nodes) and encryption as soon as all its nodes \
                have them. What is lowered is required again once a node has run without it and all have it again.
                """)
        @Option(
            help: ArgumentHelp(
                "Let nodes start without users, tls, peers or encryption. May be repeated.", valueName: "name"),
            transform: { name in
                guard let protection = Protection(rawValue: name) else {
                    throw ValidationError("write users, tls, peers or encryption")
                }
                return protection
            })
        var lower: [Protection] = []
        @Flag(help: "Take back what was lowered, if all nodes still have it.") var restore = false
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            var requirements = try await cluster.layout().requirements
            if restore || !lower.isEmpty {
                let lowered = Set(lower).union(restore ? [] : requirements.lowered)
                requirements = try await cluster.change(["cairnLowerRequirements": 1, "protections": lowered.value])
                    .requirements
            }
            func names(_ protections: Set<Protection>) -> String {
                protections.isEmpty ? "nothing" : protections.inOrder.map(\.rawValue).joined(separator: ", ")
            }
            guard !restore else { return print("the cluster goes back to requiring what all its nodes have") }
            print("required: \(names(requirements.required))")
            if !requirements.lowered.isEmpty { print("lowered: \(names(requirements.lowered))") }
        }
    }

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

extension ClusterOption {
    /// Gives a command that changes the layout, and returns the new one.
    func change(_ command: Document) async throws -> ClusterLayout {
        let reply = try await ask(command)
        guard let layout = reply["layout"]?.asDocument.flatMap({ ClusterLayout(document: $0) }) else {
            throw NodeCommandFailure("the cluster's answer cannot be read: \(reply)")
        }
        return layout
    }
}
