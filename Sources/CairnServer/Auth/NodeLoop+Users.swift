import CairnQuery
import CairnSecurity
import CairnSharding
import Logging

/// One read of the users at a time serves all who have asked before it began.
struct UserReads {
    var waiters: [CheckedContinuation<Void, Never>] = []
    var isUnderWay = false
    /// Why the last one has failed.
    var failure: QueryError?
}

// How a node follows the users in the meta group, and changes them.
extension NodeLoop {
    private static let patienceNanoseconds: UInt64 = 2_000_000_000

    /// Returns once the node knows all changes that were made before this call, or has failed to learn them.
    ///
    /// - Parameter isUrgent: whether the caller would rather go by what is known than wait for a meta group that has
    ///   just failed to answer.
    @discardableResult
    func readUsers(isUrgent: Bool = true) async -> QueryError? {
        guard index == 0 else { return await siblings[0].readUsers(isUrgent: isUrgent) }
        if isUrgent, userReads.failure != nil, shared.users.readAt.load(ordering: .relaxed) > 0 {
            beginReadingUsers()
        } else {
            await withCheckedContinuation { waiter in
                userReads.waiters.append(waiter)
                beginReadingUsers()
            }
        }
        return userReads.failure
    }

    func beginReadingUsers() {
        guard !userReads.isUnderWay else { return }
        userReads.isUnderWay = true
        // A task of its own: a client that leaves must not cancel what others wait for.
        Task.immediate(executorPreference: tasks) {
            repeat {
                let served = userReads.waiters
                userReads.waiters = []
                await readUsersOnce()
                for waiter in served { waiter.resume() }
            } while !userReads.waiters.isEmpty
            userReads.isUnderWay = false
        }
    }

    private func readUsersOnce() async {
        guard let router else { return }
        let (users, began) = (shared.users, clock.nanoseconds)
        do throws(QueryError) {
            let (directory, changes) = try await router.read(users.directory, patience: Self.patienceNanoseconds)
            if !changes.isEmpty {
                users.adopt(directory, after: changes)
                for loop in siblings { await loop.followUsers() }
            }
            users.readAt.store(began, ordering: .relaxed)
            users.isOutdated.store(false, ordering: .relaxed)
            userReads.failure = nil
        } catch {
            userReads.failure = error
            let since = max(users.readAt.load(ordering: .relaxed), shared.startedAtNanoseconds)
            if clock.nanoseconds - since > NodeUsers.trustNanoseconds,
                !users.isOutdated.exchange(true, ordering: .relaxed)
            {
                shared.logger.error(
                    "the users cannot be read, so no user gets data here", metadata: ["reason": "\(error)"])
            }
        }
    }

    /// Gives connections their users' new rights, and ends what those do not allow any more.
    private func followUsers() {
        let users = shared.users
        for connection in sessions.connections.values {
            guard let former = connection.login.account else { continue }
            let account = users.account(of: former.name).flatMap { $0.isSameUser(as: former) ? $0 : nil }
            connection.login.account = account
            guard users.mode != .off, account?.tenure != former.tenure, let request = connection.current?.request,
                let command = request.command, command.isRouted
            else { continue }
            // What a cursor reads is not in the `getMore`.
            let goesOn =
                command.specification.kind != .getmore && account.map { command.isGranted(request, to: $0) } == true
            if !goesOn { interrupt(connection) }
        }
        router?.endWork { users.account(of: $0.name)?.tenure != $0.tenure }
    }

    /// Stores the change that `make` works out from the newest directory, and returns once this node goes by it.
    ///
    /// - Returns: the directory before the change.
    func changeUsers(_ make: (Directory) throws(QueryError) -> DirectoryChange) async throws(QueryError) -> Directory {
        let router = try startedRouter
        let deadline = clock.nanoseconds + router.options.commandNanoseconds
        while clock.nanoseconds < deadline, !Task.isCancelled {
            if let failure = await readUsers(isUrgent: false) {
                guard failure.code == .hostUnreachable else { throw failure }
                continue
            }
            let directory = shared.users.directory
            let change = try make(directory)
            if directory.secret.isEmpty {
                _ = try await router.store(.begin(secret: Self.randomBytes(32)), after: directory, deadline: deadline)
            } else if try await router.store(change, after: directory, deadline: deadline) {
                await readUsers(isUrgent: false)
                return directory
            }
        }
        throw QueryError(.hostUnreachable, "the users were not changed: the meta group did not take the change in time")
    }

    /// From the kernel.
    static func randomBytes(_ count: Int) -> [UInt8] {
        var source = SystemRandomNumberGenerator()
        let words = (0..<(count + 7) / 8).map { _ in source.next() }
        return (0..<count).map { UInt8(truncatingIfNeeded: words[$0 / 8] >> ($0 % 8 * 8)) }
    }
}
