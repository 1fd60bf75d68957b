import CairnQuery
import CairnRouter
import CairnSecurity
import Logging
import NIOCore

/// One read of the users at a time serves all who have asked before it began.
struct UserReads {
    var waiters: [EventLoopPromise<Void>] = []
    var isUnderWay = false
    /// Why the last one has failed.
    var failure: QueryError?
}

// How a node follows the users in the meta group, and changes them.
extension NodeLoop {
    private static let patienceNanoseconds: UInt64 = 2_000_000_000
    private static let timeIsOver = QueryError(
        .maxTimeMSExpired, "operation exceeded time limit: the meta group, which has the users, has not answered")

    /// Returns once the node knows all changes that were made before this call, or has failed to learn them.
    ///
    /// - Parameters:
    ///   - isUrgent: whether the caller would rather go by what is known than wait for a meta group that has just
    ///     failed to answer.
    ///   - limit: when the client's `maxTimeMS` is over, by the monotonic clock.
    @discardableResult
    func readUsers(isUrgent: Bool = true, until limit: UInt64? = nil) async -> QueryError? {
        guard index == 0 else { return await siblings[0].readUsers(isUrgent: isUrgent, until: limit) }
        if isUrgent, userReads.failure != nil, shared.users.readAt.load(ordering: .relaxed) > 0 {
            beginReadingUsers()
        } else {
            let waiter = eventLoop.makePromise(of: Void.self)
            let timer = limit.map { limit in
                eventLoop.scheduleTask(in: .nanoseconds(Int64(limit) - Int64(clock.nanoseconds))) {
                    waiter.fail(Self.timeIsOver)
                }
            }
            defer { timer?.cancel() }
            userReads.waiters.append(waiter)
            beginReadingUsers()
            do { try await waiter.futureResult.get() } catch { return Self.timeIsOver }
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
                for waiter in served { waiter.succeed() }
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
                command.specification.kind != .getmore
                && account.flatMap { command.clearance(of: request, for: $0) } != nil
            if !goesOn { interrupt(connection) }
        }
        router?.endWork { users.account(of: $0.name)?.tenure != $0.tenure }
    }

    /// Stores the change that `make` works out from the newest directory, and returns once this node goes by it.
    ///
    /// - Parameter limit: when the client's `maxTimeMS` is over. A change that is on its way then may still be stored.
    /// - Returns: the directory before the change.
    func changeUsers(
        until limit: UInt64? = nil, _ make: (Directory) throws(QueryError) -> DirectoryChange
    ) async throws(QueryError) -> Directory {
        let router = try startedRouter
        let deadline = limit ?? clock.nanoseconds + router.options.commandNanoseconds
        while clock.nanoseconds < deadline, !Task.isCancelled {
            if let failure = await readUsers(isUrgent: false, until: limit) {
                guard failure.code == .hostUnreachable else { throw failure }
                continue
            }
            let directory = shared.users.directory
            let change = try make(directory)
            // Where users are off, anybody can make them.
            if shared.users.mode != .off, directory.mayLoseRight(by: change) {
                try await router.apart { () throws(QueryError) in try directory.requireAdministrator(after: change) }
            }
            let isFirst = directory.secret.isEmpty
            do throws(QueryError) {
                let next: DirectoryChange = isFirst ? .begin(secret: Self.randomBytes(32)) : change
                guard try await router.store(next, after: directory, deadline: deadline), !isFirst else { continue }
            } catch  where error.code == .hostUnreachable && limit != nil {
                throw Self.timeIsOver
            }
            await readUsers(isUrgent: false, until: limit)
            return directory
        }
        guard limit == nil || Task.isCancelled else { throw Self.timeIsOver }
        throw QueryError(.hostUnreachable, "the users were not changed: the meta group did not take the change in time")
    }

    /// From the kernel.
    static func randomBytes(_ count: Int) -> [UInt8] {
        var source = SystemRandomNumberGenerator()
        let words = (0..<(count + 7) / 8).map { _ in source.next() }
        return (0..<count).map { UInt8(truncatingIfNeeded: words[$0 / 8] >> ($0 % 8 * 8)) }
    }
}
