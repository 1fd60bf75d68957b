import CairnSecurity
import NIOCore
import Synchronization

/// What a node knows of the cluster's users, for all its loops.
final class NodeUsers: Sendable {
    /// How often the meta group is asked, so that a change holds on every node within a second.
    static let readInterval = TimeAmount.milliseconds(400)
    /// A node that has not been able to ask for so long gives users no data: it cannot know who has been dropped.
    static let trustNanoseconds: UInt64 = 30_000_000_000

    let mode: UserMode
    let throttle = Mutex(LoginThrottle())
    /// When the last read began that has succeeded; 0 before the first.
    let readAt = Atomic<UInt64>(0)
    let isOutdated = Atomic(false)

    private struct State {
        var directory = Directory()
        /// Of those who have logged in here, as long as they exist.
        var accounts: [Name: Account] = [:]
        /// Accounts that a change may have touched. They are worked out anew when somebody asks.
        var touched: Set<Name> = []
    }
    private let state = Mutex(State())

    init(_ mode: UserMode) { self.mode = mode }

    var directory: Directory { state.withLock { $0.directory } }

    func account(of name: Name) -> Account? {
        state.withLock { state in
            let known = state.accounts[name]
            guard state.touched.remove(name) != nil || known == nil else { return known }
            let account = Account(name, in: state.directory, after: known)
            state.accounts[name] = account
            return account
        }
    }

    func adopt(_ directory: Directory, after changes: [DirectoryChange]) {
        state.withLock { state in
            state.directory = directory
            for change in changes {
                switch change {
                case .begin: break
                case .user(let user): if state.accounts[user.name] != nil { state.touched.insert(user.name) }
                case .dropUsers(let name?, let database): state.accounts[Name(name, in: database)] = nil
                case .role, .dropRoles, .dropUsers:
                    // Whom it concerns is not worth finding out, and no later change can touch more.
                    state.accounts = state.accounts.filter { directory.users[$0.key] != nil }
                    state.touched = Set(state.accounts.keys)
                    return
                }
            }
        }
    }
}
