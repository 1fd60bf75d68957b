import CairnSecurity
import NIOCore

/// How far one connection has come with logging in.
struct Login {
    /// The longest message, packed or unpacked, of somebody who has to log in and has not.
    static let strangerBytesMax = 16 << 10

    enum Exchange {
        case awaitsProof(SCRAMServer, skipsLastRound: Bool)
        /// The user is logged in. Older drivers send one more empty message, and only then expect `done`.
        case awaitsLastRound
    }

    /// Nil for a stranger. The loop renews it when the users change.
    var account: Account?
    var exchange: Exchange?
    /// A stranger's count of answers, and when that was seen first; see ``LoginTimeout``.
    var seen: (answers: UInt64, at: NIODeadline)?
}
