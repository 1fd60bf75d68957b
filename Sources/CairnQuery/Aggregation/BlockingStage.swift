import CairnBSON

/// A stage that takes all of its input before it gives anything.
class BlockingRunner: StageRunner {
    /// Nil once it has no more, so that what is in front of this stage takes up nothing while it gives.
    private var upstream: StageRunner?
    /// The documents of the collection, where nothing stands between them and this stage.
    private let input: InputRunner?
    /// Whether it has given all that there is.
    private var isGiven = false
    /// Results that were made before anybody asked for them, outside of memory; and the error that came instead of the
    /// next one.
    private var ahead: (any SpillRun)?
    private var failure: QueryError?

    init(_ upstream: StageRunner) {
        self.upstream = upstream
        input = upstream as? InputRunner
    }

    /// Takes one document of the input.
    func take(_ document: Document) throws(QueryError) {}

    /// Called once, when there is no more input.
    func finishInput() throws(QueryError) {}

    /// The next result; nil when there are no more.
    func give() throws(QueryError) -> Document? { nil }

    /// Called when nobody will ask for results any more: nothing is to be held from then on.
    func letGo() {}

    /// As ``rest(in:)``, for a stage that knows better than to make its results; false for one that does not.
    func restItself(in store: any SpillStore) throws(QueryError) -> Bool { false }

    final override func poll() throws(QueryError) -> PipelinePoll {
        while let upstream {
            if let documents = try input?.takeAll() {
                let documents = documents.span
                for place in documents.indices {
                    try WorkMeter.count(12 &+ Self.steps(forSizeOf: documents[place]))
                    try take(documents[place])
                }
                continue
            }
            switch try upstream.poll() {
            case .document(let document):
                try WorkMeter.count(8 &+ Self.steps(forSizeOf: document))
                try take(document)
            case .finished:
                self.upstream = nil
                try finishInput()
            case let waiting: return waiting
            }
        }
        guard let document = try next() else { return .finished }
        try WorkMeter.count(bytes: document.byteCount)
        return .document(document)
    }

    /// A stage may hash, copy or spill all of a document. That counts from 4 KiB on, as a copy of so many bytes does.
    @inline(__always)
    private static func steps(forSizeOf document: Document) -> Int { (document.byteCount >> 12) << 6 }

    private func next() throws(QueryError) -> Document? {
        if let ahead {
            if let document = try ahead.next() { return document }
            self.ahead = nil
        }
        if let failure { throw failure }
        guard !isGiven else { return nil }
        if let document = try give() { return document }
        end()
        return nil
    }

    private func end() {
        isGiven = true
        letGo()
    }

    // MARK: Rest

    /// What is made ahead at most. A stage that makes more of what it has keeps it in memory.
    private static let bytesAheadMax = 256 << 20
    private static let stepsAheadMax = 16_000_000

    /// Makes the results that are left, and puts them into a run.
    final override func rest(in store: any SpillStore) throws(QueryError) {
        guard upstream == nil else { return }
        if let ahead {
            _ = try? ahead.rest(repeatsLast: false)
            return
        }
        guard !isGiven, failure == nil, try !restItself(in: store) else { return }
        // Without a file nothing has changed.
        guard let run = try? store.makeRun() else { return }
        ahead = run
        let steps = WorkMeter.current?.stepsLeft ?? 0
        var bytes = 0
        while bytes < Self.bytesAheadMax, steps - (WorkMeter.current?.stepsLeft ?? 0) < Self.stepsAheadMax {
            let made: Document?
            do throws(QueryError) { made = try give() } catch {
                failure = error
                break
            }
            guard let made else {
                end()
                break
            }
            bytes += made.byteCount
            // What finds no room on the disk is in the run all the same.
            do throws(QueryError) { try run.append(made) } catch { return }
        }
        _ = try? run.rest(repeatsLast: false)
    }
}
