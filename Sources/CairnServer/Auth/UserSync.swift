import CairnBSON
import CairnRouter
import CairnSecurity
import Logging
import NIOCore

/// Keeps ``NodeUsers`` equal to the users in the meta group, and changes them there.
///
/// Each event loop has one. That of the first loop reads for all, and one read serves all who asked before it began.
final class UserSync {
    private static let patienceNanoseconds: UInt64 = 2_000_000_000
    private static let timeIsOver = QueryError(
        .maxTimeMSExpired, "operation exceeded time limit: the meta group, which has the users, has not answered")

    private let router: Router
    private let shared: NodeShared
    private let connections: ClientConnections
    private let clock: LoopClock
    private let loops: [NodeLoop]
    private var waiters: [EventLoopPromise<Void>] = []
    private var isReading = false
    /// Why the last read has failed.
    private var failure: QueryError?

    init(
        _ router: Router, _ shared: NodeShared, _ connections: ClientConnections, _ clock: LoopClock, loops: [NodeLoop]
    ) {
        (self.router, self.shared, self.connections, self.clock, self.loops) = (
            router, shared, connections, clock, loops
        )
    }

    /// Returns once the node knows all changes that were made before this call, or has failed to learn them.
    ///
    /// - Parameters:
    ///   - isUrgent: whether the caller would rather go by what is known than wait for a meta group that has just
    ///     failed to answer.
    ///   - limit: when the client's `maxTimeMS` is over, by the monotonic clock.
    @discardableResult
    func refresh(isUrgent: Bool = true, until limit: UInt64? = nil) async -> QueryError? {
        await loops[0].perform { await $0.dispatcher.users.awaitRead(isUrgent: isUrgent, until: limit) }
    }

    private func awaitRead(isUrgent: Bool, until limit: UInt64?) async -> QueryError? {
        if isUrgent, failure != nil, shared.users.readAt.load(ordering: .relaxed) > 0 {
            beginReading()
        } else {
            let eventLoop = loops[0].eventLoop
            let waiter = eventLoop.makePromise(of: Void.self)
            let timer = limit.map { limit in
                eventLoop.scheduleTask(in: .nanoseconds(Int64(limit) - Int64(clock.nanoseconds))) {
                    waiter.fail(Self.timeIsOver)
                }
            }
            defer { timer?.cancel() }
            waiters.append(waiter)
            beginReading()
            do { try await waiter.futureResult.get() } catch { return Self.timeIsOver }
        }
        return failure
    }

    /// Only on the first loop.
    func beginReading() {
        guard !exchange(&isReading, with: true) else { return }
        // A task of its own: a client that leaves must not cancel what others wait for.
        loops[0].spawn { await $0.dispatcher.users.readWhileAwaited() }
    }

    private func readWhileAwaited() async {
        repeat {
            let served = exchange(&waiters, with: [])
            await read()
            for waiter in served { waiter.succeed() }
        } while !waiters.isEmpty
        isReading = false
    }

    private func read() async {
        let (users, began) = (shared.users, clock.nanoseconds)
        do throws(QueryError) {
            let (directory, changes) = try await router.directory.read(
                users.directory, patience: Self.patienceNanoseconds)
            if !changes.isEmpty {
                users.adopt(directory, after: changes)
                await loops.onEach { $0.dispatcher.users.renewLogins() }
            }
            users.readAt.store(began, ordering: .relaxed)
            users.isOutdated.store(false, ordering: .relaxed)
            failure = nil
        } catch {
            failure = error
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
    private func renewLogins() {
        let users = shared.users
        for connection in connections.all {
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
            if !goesOn { connection.interrupt() }
        }
        router.endWork { users.account(of: $0.name)?.tenure != $0.tenure }
    }

    /// Stores the change that `make` works out from the newest directory, and returns once this node goes by it.
    ///
    /// - Parameter limit: when the client's `maxTimeMS` is over. A change that is on its way then may still be stored.
    /// - Returns: the directory before the change.
    func change(
        until limit: UInt64? = nil, _ make: (Directory) throws(QueryError) -> DirectoryChange
    ) async throws(QueryError) -> Directory {
        let deadline = limit ?? clock.nanoseconds + router.options.commandNanoseconds
        while clock.nanoseconds < deadline, !Task.isCancelled {
            if let failure = await refresh(isUrgent: false, until: limit) {
                guard failure.code == .hostUnreachable else { throw failure }
                continue
            }
            let directory = shared.users.directory
            let change = try make(directory)
            // Where users are off, anybody can make them.
            if shared.users.mode != .off, directory.mayLoseRight(by: change) {
                try await router.offload { () throws(QueryError) in try directory.requireAdministrator(after: change) }
            }
            let isFirst = directory.secret.isEmpty
            do throws(QueryError) {
                let next: DirectoryChange = isFirst ? .begin(secret: randomBytes(32)) : change
                guard try await router.directory.append(next, after: directory, deadline: deadline), !isFirst else {
                    continue
                }
            } catch  where error.code == .hostUnreachable && limit != nil {
                throw Self.timeIsOver
            }
            await refresh(isUrgent: false, until: limit)
            return directory
        }
        guard limit == nil || Task.isCancelled else { throw Self.timeIsOver }
        throw QueryError(.hostUnreachable, "the users were not changed: the meta group did not take the change in time")
    }
}
