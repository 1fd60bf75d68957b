import CairnBSON
import CairnQuery

/// Carries what the groups of a collection have into its copy, and keeps the copy up with them.
///
/// A round reads all groups at one version, a page of each at a time, and writes each page while the next ones are read. The first
/// brings everything; a later one what was written since the one before: what has changed is deleted from the copy first, over all
/// groups, and then inserted as it is now, so that a unique value may have gone from one document to another meanwhile.
///
/// The version of the last round has to stay readable, or deletions since could not be told: a cursor that nobody reads from keeps it
/// in each group. A new leader does not have that cursor. While the version is younger than the history that every replica keeps, it
/// gets one; later the copy has to begin anew, with error 239 (SnapshotTooOld).
///
/// Statements about many documents can write faster than anybody copies, and must not be half done at the end. So for the last rounds
/// the groups let those that are under way finish, while new ones wait (``GroupOperation/quiesce``).
///
/// Besides documents the copy gets what the sessions of the groups did last, so that a write that was carried out before is not
/// carried out again when its client, or a router, repeats it after the copy has taken the collection's place.
final class CopyTransfer {
    /// Rounds with clients at work. Each has as much to carry as was written during the one before.
    private static let roundsMax = 10
    /// After so many of them there is quiet, if it will be short.
    private static let roundsBeforeQuiet = 3
    /// So many make way for clients, which takes longer; those after them have to catch up.
    private static let patientRoundsMax = 2
    /// A round that took no longer is followed by one in quiet.
    private static let quietRoundNanosecondsMax: UInt64 = 5_000_000_000
    /// For how long there may be quiet; routers are patient for longer (``RouterOptions/staleRetriesMax``).
    private static let quietNanosecondsMax: UInt64 = 10_000_000_000
    /// How long to wait for the end of statements that are under way.
    private static let quietPatienceNanoseconds: UInt64 = 5_000_000_000
    /// So few changes may wait for the end, when writes wait for them; or so many as were carried in this time.
    private static let changesMax = 1_000
    private static let shortWaitNanoseconds: UInt64 = 200_000_000
    /// When there are always more, writes wait for so long at most.
    private static let waitNanosecondsMax: UInt64 = 1_000_000_000
    /// How often the cursors that keep the versions are opened anew.
    private static let retentionNanoseconds: UInt64 = 15_000_000_000

    private let router: Router
    private var source: CollectionDescriptor
    private let copy: CollectionDescriptor
    private let groups: [GroupID]
    private let withDocuments: Bool
    private let command: CommandContext
    /// What the copy has everything up to; nil before the first round.
    private var reached: Version?
    /// The versions that are kept, with the cursors that keep them.
    private var kept: [(version: Version, cursors: [CursorStream])] = []
    private var keptSince: UInt64 = 0
    /// When the groups were asked for quiet first; nil before.
    private var quietSince: UInt64?
    /// Whether clients go first.
    private var makesWay = false
    private var builds: [Int] = []

    /// - Parameter withDocuments: whether documents are carried, or only what belongs to the sessions.
    init(
        router: Router, from source: CollectionDescriptor, to copy: CollectionDescriptor, withDocuments: Bool,
        for command: CommandContext
    ) {
        self.router = router
        self.source = source
        self.copy = copy
        self.withDocuments = withDocuments
        self.command = command
        groups = source.groups
        if withDocuments {
            let new = copy.indexes.filter { index in !source.indexes.contains { $0.name == index.name } }
            let namespace = Namespace(trusted: source.database, source.name)
            builds = new.map { router.indexBuilds.begin($0, on: namespace, source) }
        }
    }

    /// To be called once, whatever became of it.
    func end() {
        for build in builds { router.indexBuilds.end(build) }
        for (_, cursors) in kept { for cursor in cursors { router.close(cursor) } }
        kept = []
        if quietSince != nil { for question in quietQuestions(milliseconds: 0) { router.caller.tell(question) } }
    }

    private var context: CommandContext { router.step(of: command) }

    // MARK: - Rounds

    /// Fills the copy while clients write, until little is missing.
    ///
    /// - Returns: false when much is: clients write faster than it can be copied.
    func follow() async throws(QueryError) -> Bool {
        var took = UInt64.max
        for number in 1...Self.roundsMax {
            if quietSince != nil { try await quiesce() }
            makesWay = number <= Self.patientRoundsMax && quietSince == nil
            let began = router.clock.nanoseconds
            let versions = try await agreedVersions()
            // Without a common clock there is no moment at which values are unique, so that everything waits for the end.
            guard let version = versions.first, versions.allSatisfy({ $0 == version }) else { return false }
            try await keep([reached, version].compactMap { $0 })
            let changes = try await round(to: version)
            reached = version
            try await keep([version])
            let now = router.clock.nanoseconds
            took = now - began
            let isLittle = changes <= Self.changesMax || took <= Self.shortWaitNanoseconds
            if let quietSince {
                if isLittle { return true }
                if now - quietSince > Self.quietNanosecondsMax { break }
            } else if isLittle || (number >= Self.roundsBeforeQuiet && took <= Self.quietRoundNanosecondsMax) {
                quietSince = now
            }
        }
        return took <= Self.waitNanosecondsMax
    }

    /// Waits until no statement about many documents is under way, and sees to it that none begins; but not for long.
    private func quiesce() async throws(QueryError) {
        let end = router.clock.nanoseconds + Self.quietPatienceNanoseconds
        while true {
            let milliseconds = Int64(Self.quietNanosecondsMax / 1_000_000)
            var isQuiet = true
            for result in await router.caller.ask(quietQuestions(milliseconds: milliseconds), context) {
                if try reply(result).body.flag("quiet") != true { isQuiet = false }
            }
            if isQuiet || router.clock.nanoseconds >= end { return }
            try context.checkInterruption()
            await router.sleep(nanoseconds: router.options.retryPauseNanoseconds)
        }
    }

    private func quietQuestions(milliseconds: Int64) -> [Question] {
        groups.map { group in
            let body: Document = ["milliseconds": .int64(milliseconds)]
            return Question(
                group,
                GroupRequest(.quiesce, collection: source.id, epoch: source.epoch, body: body))
        }
    }

    /// Brings the rest, once the groups take no more writes.
    ///
    /// - Parameter sealed: The collection as they know it now.
    func finish(_ sealed: CollectionDescriptor) async throws(QueryError) {
        source = sealed
        makesWay = false
        _ = try await round(to: nil)
    }

    /// - Parameter version: nil for the newest state.
    /// - Returns: how many documents and sessions there were to carry.
    private func round(to version: Version?) async throws(QueryError) -> Int {
        var changes = 0
        if withDocuments {
            if reached != nil { changes += try await carry(.keys, to: version) }
            changes += try await carry(.documents, to: version)
        }
        return changes + (try await carry(.sessions, to: version))
    }

    // MARK: - Pages

    private func carry(_ share: CopyShare, to version: Version?) async throws(QueryError) -> Int {
        var unread: [(group: GroupID, resume: Value?)] = groups.map { ($0, nil) }
        var pages: [[Document]] = []
        var carried = 0
        while !unread.isEmpty || !pages.isEmpty {
            try context.checkInterruption()
            try await keepOn()
            let reads = unread.map { question(share, to: version, of: $0.group, resume: $0.resume) }
            let stamps = pages.map { _ in router.caller.takeSession() }
            let writes = zip(pages, stamps).flatMap { self.writes(of: $0, share, $1) }
            let results = await router.caller.ask(reads + writes, context)
            for stamp in stamps { router.caller.giveBack(stamp) }
            for result in results[reads.count...] {
                if let error = try router.firstWriteError(try reply(result).body) { throw error }
            }
            pages = []
            var next: [(group: GroupID, resume: Value?)] = []
            for ((group, _), result) in zip(unread, results) {
                let page = try reply(result)
                if share == .documents, reached == nil {
                    for build in builds { router.indexBuilds.note(page.body, of: group, build) }
                }
                carried += page.documents.count
                if !page.documents.isEmpty { pages.append(page.documents) }
                if page.body.flag("done") != true { next.append((group, page.body["resume"])) }
            }
            unread = next
        }
        return carried
    }

    private func question(_ share: CopyShare, to version: Version?, of group: GroupID, resume: Value?) -> Question {
        var body: Document = ["share": .text(share.rawValue)]
        if let reached { body.set("since", .int64(Int64(bitPattern: reached.rawValue))) }
        if let resume { body.set("resume", resume) }
        let request = GroupRequest(
            .changes, collection: source.id, epoch: source.epoch, readVersion: version, body: body)
        return Question(group, request, source)
    }

    /// What the copy's groups are sent of a page.
    private func writes(of page: [Document], _ share: CopyShare, _ stamp: SessionStamp) -> [Question] {
        guard share == .documents else {
            // A key does not say whose document it is, and any group may be asked for what a session did.
            let body: Document = ["share": .text(share.rawValue), "background": .bool(makesWay)]
            return copy.groups.map { group in
                Question(
                    group,
                    GroupRequest(
                        .adopt, collection: copy.id, epoch: copy.epoch, session: share == .keys ? stamp : nil,
                        body: body, documents: page), copy)
            }
        }
        var shares: [GroupID: [Document]] = [:]
        for document in page {
            shares[Targeting.group(of: document["_id"] ?? .null, in: copy), default: []].append(document)
        }
        return shares.sorted { $0.key < $1.key }.map { group, documents in
            let request = GroupRequest(
                .insert, collection: copy.id, epoch: copy.epoch, session: stamp,
                body: ["bypassDocumentValidation": true, "background": .bool(makesWay)], documents: documents)
            return Question(group, request, copy)
        }
    }

    private func reply(_ result: GroupResult) throws(QueryError) -> GroupReply {
        do throws(CommandFailure) {
            return try result.reply()
        } catch {
            guard case .error(let error) = error else { throw Router.changedWhileCopied(source) }
            throw error
        }
    }

    // MARK: - Versions

    private func agreedVersions() async throws(QueryError) -> [Version] {
        do throws(CommandFailure) {
            return try await router.promisedVersions(of: groups, context)
        } catch {
            throw error.queryError
        }
    }

    /// Keeps these versions readable in all groups, and no others any more.
    private func keep(_ versions: [Version]) async throws(QueryError) {
        var new: [(version: Version, cursors: [CursorStream])] = []
        do throws(CommandFailure) {
            for version in versions {
                let cursors = try await router.openStreams(
                    .find, body: ["batchSize": 0], on: Targets(groups), of: source, at: groups.map { _ in version },
                    context
                ).streams
                new.append((version, cursors))
            }
        } catch {
            for (_, cursors) in new { for cursor in cursors { router.close(cursor) } }
            guard case .error(let error) = error else { throw Router.changedWhileCopied(source) }
            throw error
        }
        for (_, cursors) in kept { for cursor in cursors { router.close(cursor) } }
        kept = new
        keptSince = router.clock.nanoseconds
    }

    /// Opens the cursors anew now and then: groups close those that nobody uses, and may have other leaders by now.
    private func keepOn() async throws(QueryError) {
        guard !kept.isEmpty, router.clock.nanoseconds - keptSince > Self.retentionNanoseconds else { return }
        try await keep(kept.map(\.version))
    }
}
