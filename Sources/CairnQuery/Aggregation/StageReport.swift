import CairnBSON

/// What one stage of a pipeline did while it ran, for `explain`.
public struct StageReport: Sendable {
    /// The stage as it was given.
    public let source: Document
    /// How many documents it gave; nil where batches of columns stood for them.
    public let returned: Int?
    /// How often it went to the disk; nil for a stage that never does.
    public let spillCount: Int?
}

/// Counts what a stage gives.
final class MeasuredRunner: StageRunner {
    private let source: Document
    let runner: StageRunner
    private var returned = 0
    var isByColumns = false

    init(_ runner: StageRunner, source: Document) {
        self.runner = runner
        self.source = source
    }

    override func poll() throws(QueryError) -> PipelinePoll {
        let polled = try runner.poll()
        if case .document = polled { returned += 1 }
        return polled
    }

    var report: StageReport {
        StageReport(source: source, returned: isByColumns ? nil : returned, spillCount: runner.spillCount)
    }
}
