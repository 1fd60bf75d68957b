import ArgumentParser
import CairnBSON
import CairnClient
import CairnExchange

/// `cairn user`: who may log in.
struct UserCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "user", abstract: "Add, list and remove users, and change their passwords.",
        discussion: """
            While a cluster has no user, the first is added from a machine that runs a node. From then on, name a user \
            in the address: mongodb://USER@HOST:PORT/ asks for its password, and ?passwordFile=FILE behind it reads it \
            from a file.
            """,
        subcommands: [Add.self, Passwd.self, List.self, Remove.self, Rescue.self])

    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Add a user.")
        @OptionGroup var user: UserOption
        @OptionGroup var cluster: ClusterOption
        @OptionGroup var password: NewPasswordOption
        @Option(
            help: ArgumentHelp(
                "A role, such as root or readWrite@shop; without @ one of the user's database. May be repeated.",
                valueName: "role"))
        var role: [String]

        func validate() throws {
            if role.isEmpty { throw ValidationError("name at least one --role; the first user needs --role root") }
        }

        func run() async throws {
            let roles = role.map { text -> Value in
                guard let at = text.lastIndex(of: "@") else { return .text(text) }
                return ["role": .text(String(text[..<at])), "db": .text(String(text[at...].dropFirst()))]
            }
            // Whoever has to log in is asked for its own password first.
            _ = try ConnectionString.given(cluster.address)
            var command: Document = ["createUser": .text(user.name), "roles": .array(BSONArray(roles))]
            if user.database != "$external" { command.append("pwd", .text(try password.read(for: user))) }
            _ = try await cluster.ask(command, in: user.database)
            print("\(user) is added")
        }
    }

    struct Passwd: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Give a user a new password. Connections that are logged in go on.")
        @OptionGroup var user: UserOption
        @OptionGroup var cluster: ClusterOption
        @OptionGroup var password: NewPasswordOption

        func run() async throws {
            _ = try ConnectionString.given(cluster.address)
            _ = try await cluster.ask(
                ["updateUser": .text(user.name), "pwd": .text(try password.read(for: user))], in: user.database)
            print("\(user) has a new password")
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "List the users of all databases, with their roles.")
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            func name(_ value: Value, _ kind: String) -> String {
                let text = "\(value.asDocument?[kind]?.stringValue ?? "")@\(value.asDocument?["db"]?.stringValue ?? "")"
                // A name must not steer the terminal.
                return text.printable
            }
            let users = try await cluster.ask(["usersInfo": ["forAllDBs": true]])["users"]?.asArray ?? []
            for user in users {
                let roles = (user.asDocument?["roles"]?.asArray ?? []).map { name($0, "role") }
                print("\(name(user, "user")): \(roles.isEmpty ? "no roles" : roles.joined(separator: ", "))")
            }
            if users.isEmpty { print("there are no users") }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Remove a user. Its connections are logged out within a second.")
        @OptionGroup var user: UserOption
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            _ = try await cluster.ask(["dropUser": .text(user.name)], in: user.database)
            print("\(user) is removed")
        }
    }
}

struct UserOption: ParsableArguments, CustomStringConvertible {
    @Argument(help: "The user's name.") var name: String
    @Option(
        help: ArgumentHelp(
            "The database that the user logs in at (authSource); $external for one with a certificate.",
            valueName: "name"))
    var database = "admin"

    var description: String { "\(name)@\(database)" }
}

struct NewPasswordOption: ParsableArguments {
    @Option(
        help: ArgumentHelp("Take the new password from the first line of a file, and do not ask.", valueName: "file"))
    var passwordFile: String?

    func read(for user: UserOption) throws -> String {
        if let passwordFile { return try ConnectionString.password(inFile: passwordFile) }
        guard PasswordPrompt.isPossible else {
            throw NodeCommandFailure("there is no terminal to ask for the password; pass --password-file")
        }
        guard let first = PasswordPrompt.ask("new password of \(user): "),
            PasswordPrompt.ask("the same again: ") == first
        else { throw NodeCommandFailure("the two passwords differ; nothing was changed") }
        return first
    }
}
