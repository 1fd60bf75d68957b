import CairnBSON
import CairnProtocol
import CairnStorage
import Testing

@testable import CairnDatabase

/// A transaction that takes the first match again and again.
@Suite struct DeletionsInTransactionTests {
    private let group: TestGroup
    private var mark = TransactionMark(.test(1, 1))
    private static let count = 700

    init() throws {
        group = try TestGroup()
        // Less than 512 deletions count for.
        group.options.documentsReadAtOnce = 100
        try group.reopen()
        try group.start([.on(1, ["v": 1])])
        group.database.record(.safeguards)
        try group.run(group.request(.insert, [:], (0..<Self.count).map { ["_id": Value($0), "v": Value($0)] }))
    }

    /// - Throws: for a statement that is left to another thread.
    @discardableResult
    private mutating func runAtOnce(
        _ operation: GroupOperation, _ body: Document, _ documents: [Document] = []
    ) throws -> Document {
        var request = group.request(operation, body, documents)
        request.transaction = mark
        var retry = RequestRetryState()
        var outcome = group.database.evaluate(request, group.context, mode: .cacheOnly, retry: &retry).outcome
        // The first statement waits for the promise of its snapshot.
        if case .again = outcome {
            group.propose()
            try group.applyAll()
            outcome = group.database.evaluate(request, group.context, mode: .cacheOnly, retry: &retry).outcome
        }
        guard case .answer(let answer) = outcome else { throw DatabaseError(.malformed, "no answer: \(outcome)") }
        mark = retry.mark(answering: mark)
        return try answer.result.get().body
    }

    private mutating func takeFirst(by sort: Document) throws -> Value? {
        try runAtOnce(.findAndModify, ["sort": .document(sort), "remove": true])["value"]?.asDocument?["_id"]
    }

    @Test(arguments: [["_id": 1], ["_id": -1], ["v": 1], ["v": -1]] as [Document])
    mutating func itDoesNotPassWhatItHasDeletedAndFindsWhatItPutsThere(sort: Document) throws {
        let ids = (0..<Self.count).map { Value(sort.first?.value == 1 ? $0 : Self.count - 1 - $0) }
        for id in ids.prefix(600) { try #require(try takeFirst(by: sort) == id) }
        try runAtOnce(.insert, [:], [["_id": ids[300], "v": ids[300]]])
        #expect(try takeFirst(by: sort) == ids[300])
        #expect(try takeFirst(by: sort) == ids[600])
        #expect(try group.find([:]).count == Self.count)
    }
}
