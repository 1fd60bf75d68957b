import CairnBase
import CairnDefects
import CairnProtocol
import CairnQuery
import CairnStorage

// How the change log is read and kept within its bounds.
extension GroupDatabase {
    /// Carries out ``GroupOperation/events``.
    func events(_ request: GroupRequest, _ context: EvaluationContext, _ mode: ReadMode) throws -> Evaluation {
        let asked = EventsBody(request.body)
        var resolved = staged.horizon(engine.lastVersion)
        if options.defects.contains(.resolvePastStaged) { resolved = engine.lastVersion }
        if var wanted = asked.through, wanted > resolved {
            guard let evaluator else { throw GroupFailure.unavailable("this replica does not take part in a term yet") }
            // A group does not follow a clock that is far ahead. Its reader has to wait until the time has come.
            if !evaluator.clock.observe(wanted, nowMilliseconds: context.nowMilliseconds) {
                wanted = VersionClock.version(milliseconds: context.nowMilliseconds)
            }
            let position = options.defects.contains(.resolveWithoutPromise) ? 0 : try evaluator.promise(wanted, context)
            guard position == 0 else { return Evaluation(.again, restsOn: position) }
            let pending = staged.pending.filter { $0.value.prepared ?? .max <= wanted }
            if let id = pending.keys.min(), !options.defects.contains(.resolvePastStaged) { return blocked(by: id) }
            resolved = max(resolved, wanted)
        }
        let lost = catalog.lost(nowMilliseconds: context.nowMilliseconds, options)
        let read = changeLogRead(.log(asked, resolved: resolved, lost: lost))
        do {
            return Evaluation(.answer(.reply(try read.run(within: mode == .any ? nil : ReadLimit()))))
        } catch  where ReadLimit.isReached(error) {
            return try deferring(read)
        }
    }

    /// Carries out ``GroupOperation/pastEvents``.
    func pastEvents(_ request: GroupRequest, _ mode: ReadMode) throws -> Evaluation {
        let asked = BackfillBody(request.body)
        guard asked.since >= catalog.changeLosses.ended, catalog.recordings[asked.scope] != nil else {
            throw QueryError.unrecorded(asked.scope, "its recording had ended")
        }
        var collections: [(collection: CollectionState, recordedSince: Version)] = []
        for collection in catalog.collections.values where catalog.isWatchable(collection) {
            let scope = collection.descriptor.scope
            guard scope.withWider.contains(asked.scope), let since = catalog.recordedSince(scope), since > asked.since
            else { continue }
            let named = collection.descriptor.readableSince
            guard named <= asked.since else {
                throw QueryError.unrecorded(asked.scope, "\(scope) was renamed or replaced since")
            }
            collections.append((collection, since))
        }
        let read = changeLogRead(.history(asked, collections.sorted { $0.collection.id < $1.collection.id }))
        return mode == .any ? Evaluation(.answer(.reply(try read.run()))) : try deferring(read, isLong: true)
    }

    private func changeLogRead(_ subject: ChangeLogRead.Subject) -> ChangeLogRead {
        ChangeLogRead(engine: engine, group: group, version: engine.lastVersion, subject: subject)
    }

    private func deferring(_ read: ChangeLogRead, isLong: Bool = false) throws -> Evaluation {
        try engine.retain(read.version)
        return Evaluation(.deferred(DeferredRead(.changeLog(read), isLong: isLong)))
    }

    /// Whether a reader that has got this answer may find more now. Only a leader knows.
    package func hasEvents(after reply: (read: Version, seen: Version)) -> Bool {
        engine.lastVersion > reply.seen && evaluator?.changes.lastAdded ?? .max > reply.read
    }

    // MARK: - Upkeep

    /// How many scopes are recorded.
    public var recordingCount: Int { catalog.recordings.count }

    /// About what the change log has of the tables.
    public var changeLogBytes: UInt64 { changeLogBytes(after: catalog.changeLosses.trimmed) }

    private func changeLogBytes(after version: Version) -> UInt64 {
        let (from, to) = ChangeLog.keys(after: version)
        return (try? engine.estimateTableBytes(from: from, to: to, mode: .cacheOnly)) ?? 0
    }

    /// What opens the tables at the ends of the change log, for another thread to do; nil when they are open. Until
    /// then their part of the log counts as nothing, and on a follower no read may ever open them.
    package func openingOfChangeLog() -> (@Sendable () -> Void)? {
        let (from, to) = ChangeLog.keys(after: changesTrimmed)
        do throws(StorageError) {
            // Unlike an estimate of bytes, this one fails where a table is not open.
            _ = try engine.estimateEntries(from: from, to: to, mode: .cacheOnly)
            return nil
        } catch {
            guard error.code == .wouldNeedDisk else { return nil }
            return { [engine] in _ = try? engine.estimateTableBytes(from: from, to: to) }
        }
    }

    /// Whether anything was ever recorded here.
    package var hasChangeLog: Bool { !catalog.recordings.isEmpty || catalog.changeLosses.ended != .zero }

    /// Records up to this version are deleted.
    package var changesTrimmed: Version { catalog.changeLosses.trimmed }

    /// Whether a leader that is to record everything has to see to that.
    package func lacksRecordingOfAll(_ context: EvaluationContext) -> Bool {
        evaluator.map { $0.catalog.hasRecordedLevel && $0.needsRenewal(.cluster, context) } ?? false
    }

    /// What to ask of ``GroupOperation/trimEvents``; nil when there is nothing to do.
    ///
    /// - Parameter oldest: the version of the first record; nil when there is none.
    package func trimming(from oldest: Version?, _ context: EvaluationContext) -> Version? {
        var through = catalog.lost(nowMilliseconds: context.nowMilliseconds, options)
        if changeLogBytes(after: through) > options.changeLogBytesMax {
            var fits = max(through, engine.lastVersion)
            while fits.rawValue - through.rawValue > 1 {
                let middle = Version(through.rawValue + (fits.rawValue - through.rawValue) / 2)
                if changeLogBytes(after: middle) > options.changeLogBytesMax { through = middle } else { fits = middle }
            }
            through = fits
        }
        if oldest ?? .max <= through { return through }
        return catalog.recordings.values.contains { $0.until < context.nowMilliseconds } ? .zero : nil
    }

    /// A tenth of the time for which records are kept, and a minute at most.
    package var trimmingMilliseconds: UInt64 { min(options.changesKeptMilliseconds / 10, 60_000) }
}
