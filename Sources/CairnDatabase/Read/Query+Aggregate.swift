import CairnBSON
import CairnProtocol
import CairnQuery
import CairnStorage

extension Query {
    /// Bytes of a document that another node can be sent.
    private static let sentBytesMax = 60 << 20

    var joinedCollections: JoinedCollections? { joined.isEmpty ? nil : JoinedCollections(joined, for: self) }

    func aggregate() throws -> QueryResult {
        let body = AggregateBody(request.body)
        let batchSize = try body.batchSize()
        // What goes on to other stages may be larger than what a client can be given.
        let documentBytesMax = body.isAnswer ? Pipeline.answerBytesMax : Self.sentBytesMax
        let plan = try aggregatePlan(mayBegin: batchSize != 0)
        // A joint read keeps no cursor, and the groups would do again what is done by the time of its first result.
        let isAtOnce = !joint.isEmpty && plan.selection.isDrained
        return try firstBatch(
            of: plan.documents(isRanked: body.isRanked), batchSize: isAtOnce ? .max : batchSize,
            isRanked: body.isRanked, documentBytesMax: documentBytesMax)
    }

    /// Of the request's pipeline.
    ///
    /// - Parameter mayBegin: whether documents may be read before the first result is asked for.
    func aggregatePlan(mayBegin: Bool) throws -> sending QueryPlan {
        let plan = try QueryPlan(AggregateBody(request.body), of: self)
        noteUse(of: plan.selection.plan)
        guard mayBegin else { return plan }
        try plan.prepare()
        if !joint.isEmpty, !plan.isCounted { try Self.leaveIfLong(plan.selection, isOnLoop: documentsMax != nil) }
        return plan
    }

    /// What it takes to look a document up, and to sort or group it.
    private static let stepsOfDrainedDocument = 96

    /// Ends a joint read before it has begun, where its plan leads to many documents: the groups have columns, and work
    /// side by side.
    private static func leaveIfLong(_ selection: Selection, isOnLoop: Bool) throws {
        guard !isOnLoop, selection.isDrained, selection.needs.runs(by: selection.plan) == nil else { return }
        let source = selection.source
        let entries = try Statistics(of: source.collection, in: source.view).entries(of: selection.plan.access)
        try WorkMeter.expect(Int(entries) * max(1, source.parts.count) * stepsOfDrainedDocument)
    }
}
