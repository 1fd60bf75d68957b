/// `security.users`. A running cluster is closed node by node: all go to `allow`, clients get users, and all go to
/// `require`.
public enum UserMode: String, Sendable {
    /// Users can be made and can log in. Everybody may do everything.
    case off
    /// Who has logged in is held to its roles. A stranger may still do everything.
    case allow
    /// A stranger may only say hello and log in.
    case require

    init(parsing word: String) throws(ConfigurationError) {
        guard let mode = UserMode(rawValue: word.lowercased()) else {
            throw ConfigurationError(
                key: "security.users", problem: "'\(word)' is no mode", fix: "write off, allow or require")
        }
        self = mode
    }
}
