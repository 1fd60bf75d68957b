import ArgumentParser
import CairnServer

extension UserCommand {
    /// `cairn user rescue`
    struct Rescue: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Get back in after a lost password: make a user of admin anew, with the role root.",
            discussion: """
                Run it on the machine of a running node, as the owner of its data folder. It goes through that folder \
                and uses no port. A user of the same name is replaced, and its connections are logged out.
                """)
        private static let patience = Duration.seconds(30)

        @OptionGroup var user: UserOption
        @Option(help: ArgumentHelp("The node's data folder.", valueName: "dir"))
        var data: String
        @OptionGroup var password: NewPasswordOption

        func validate() throws {
            if user.database != "admin" { throw ValidationError("--database: a rescued user belongs to admin") }
        }

        func run() async throws {
            guard try NodeFolder.owner(of: data) != nil, try NodeFolder.isInUse(data) else {
                throw NodeCommandFailure("no node runs in \(data): start it as usual, or name another node's folder")
            }
            let request = RescueRequest(in: data)
            try request.make(user: user.name, password: try password.read(for: user))
            let deadline = ContinuousClock.now + Self.patience
            while try request.isPending {
                guard ContinuousClock.now < deadline else {
                    try request.remove()
                    throw NodeCommandFailure("the node has not made the user in time; its log says why")
                }
                try await Task.sleep(for: .milliseconds(100))
            }
            print("\(user) has the new password, and the role root")
        }
    }
}
