import CairnBSON
import CairnQuery

/// The results that a stream has left, put on the disk so that its query need not stay in memory.
///
/// A parsed query cannot be written out: its plan stands somewhere in an index. But the results of a long `$in` are
/// often no larger than the query itself.
final class ResultsAhead: DocumentStream {
    /// Nil once all of it is given out.
    private var run: (any SpillRun)?
    /// What comes behind the run; nil when the run has all.
    private var source: (any DocumentStream)?
    /// What the source threw. The client hears of it where it would have.
    private var failure: (any Error)?

    init(of source: any DocumentStream, in run: any SpillRun) { (self.source, self.run) = (source, run) }

    /// Whether the source has ended, and is freed.
    var isComplete: Bool { source == nil }

    /// Reads ahead, once, until the end or until one of the limits is passed.
    ///
    /// - Throws: what ends the run of the present ``WorkMeter``.
    func fill(bytesMax: Int, stepsMax: Int) throws {
        let meter = WorkMeter.current
        let steps = meter?.stepsLeft ?? 0
        var bytes = 0
        while bytes < bytesMax, steps - (meter?.stepsLeft ?? 0) < stepsMax {
            var next: Document?
            do { next = try source?.next() } catch {
                try meter?.checkEnd()
                failure = error
            }
            guard let next else { return source = nil }
            bytes += next.byteCount
            // What finds no room on the disk is in the run all the same.
            do { try run?.append(next) } catch { return }
        }
    }

    func next() throws -> Document? {
        if let document = try run?.next() { return document }
        run = nil
        if let failure { throw failure }
        return try source?.next()
    }

    func liftLimit() { source?.liftLimit() }

    var heldBytes: Int { (run == nil ? 0 : SpillFolder.blockBytes) + (source?.heldBytes ?? 0) }

    func rest(in store: any SpillStore) throws {
        _ = try? run?.rest(repeatsLast: false)
        try source?.rest(in: store)
    }
}
