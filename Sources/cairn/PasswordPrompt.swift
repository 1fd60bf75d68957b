import CairnClient
import Glibc
import Synchronization

/// Passwords that a person types. They never come from the command line, where every user of the machine sees them.
enum PasswordPrompt {
    static var isPossible: Bool { isatty(STDIN_FILENO) == 1 }

    /// A line from the terminal, which does not show it.
    static func ask(_ question: String) -> String? {
        // Safety: `getpass` returns a string of its own that ends with a zero, and is called by one thread.
        unsafe getpass(question).map { unsafe String(cString: $0) }
    }
}

extension ConnectionString {
    private static let known = Mutex<[String: ConnectionString]>([:])

    /// An address from the command line. Where it names a user and no password, the terminal is asked, once.
    static func given(_ text: String) throws(ClientError) -> ConnectionString {
        if let address = known.withLock({ $0[text] }) { return address }
        let address = try ConnectionString(text) { user in
            PasswordPrompt.isPossible ? PasswordPrompt.ask("password of \(user): ") : nil
        }
        known.withLock { $0[text] = address }
        return address
    }
}
