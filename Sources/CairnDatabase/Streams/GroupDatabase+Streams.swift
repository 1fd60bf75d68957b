import CairnBase
import CairnDefects
import CairnProtocol
import CairnStorage

// How change streams read the change log.
extension GroupDatabase {
    /// Carries out ``GroupOperation/events``.
    func events(_ request: GroupRequest, _ context: EvaluationContext, _ mode: ReadMode) throws -> Evaluation {
        let asked = EventsBody(request.body)
        var resolved = staged.horizon(engine.lastVersion)
        if options.defects.contains(.resolvePastStaged) { resolved = engine.lastVersion }
        if var wanted = asked.through, wanted > resolved {
            let evaluator = try requireTerm()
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
        let read = changeLogRead(try ChangeLogRead.Subject(history: BackfillBody(request.body), in: catalog))
        return mode == .any ? Evaluation(.answer(.reply(try read.run()))) : try deferring(read, isLong: true)
    }

    private func changeLogRead(_ subject: ChangeLogRead.Subject) -> ChangeLogRead {
        ChangeLogRead(engine: engine, group: group, version: engine.lastVersion, subject: subject)
    }

    private func deferring(_ read: ChangeLogRead, isLong: Bool = false) throws -> Evaluation {
        try engine.retain(read.version)
        return Evaluation(.deferred(DeferredRead(.page(read), isLong: isLong)))
    }

    /// Whether a reader that has got this answer may find more now. Only a leader knows.
    package func hasEvents(after reply: (read: Version, seen: Version)) -> Bool {
        engine.lastVersion > reply.seen && evaluator?.changes.lastAdded ?? .max > reply.read
    }

    package var retention: ChangeLogRetention { ChangeLogRetention(engine: engine, catalog: catalog, options: options) }

    /// Whether a leader that is to record everything has to see to that.
    package func lacksRecordingOfAll(_ context: EvaluationContext) -> Bool {
        evaluator.map { $0.catalog.hasRecordedLevel && $0.needsRenewal(.cluster, context) } ?? false
    }
}
