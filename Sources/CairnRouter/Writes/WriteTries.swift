import CairnBSON
import CairnBase
import CairnProtocol

/// The number of one write command, and what has been done under it in other collections than the one that has its
/// name now.
///
/// A collection may be renamed, replaced or dropped between two parts of a request, between a request and its
/// repetition, or before a client's retry. A group that refuses the rest does not say how far it had come, and the
/// groups of the next collection know nothing of it. So whenever the name stands for something else, the former groups
/// are asked. What they have done is counted, and only the rest goes to the new collection.
final class WriteTries: CatalogClient {
    /// The numbers of statements that groups remember together.
    typealias Part = (part: Int32, statementIDs: [Int32])

    let catalog: Catalog
    let namespace: Namespace
    let stamp: SessionStamp
    private let isClients: Bool
    /// Whether the command may have been tried before, under the same number.
    private let mayBeRetry: Bool
    private var hasBegun = false
    private var last: CollectionDescriptor?
    private var executed: [Int32: ExecutedStatement] = [:]

    /// The document that a `findAndModify` has answered with in a former collection.
    private(set) var image: Document?
    /// Whether several groups were asked, of which each knows only its own part of a statement about many documents.
    private(set) var wereSharded = false

    /// - Parameters:
    ///   - session: the client's number for the write. Without one it gets one of the router's, until ``end()``.
    ///   - routersStamp: the router's number under which the fast path has tried it.
    init(_ catalog: Catalog, _ namespace: Namespace, session: SessionStamp?, routersStamp: SessionStamp? = nil) {
        (self.catalog, self.namespace, isClients) = (catalog, namespace, session != nil)
        stamp = session ?? routersStamp ?? catalog.caller.takeSession()
        mayBeRetry = session != nil || routersStamp != nil
    }

    /// To be called once, when the write has its answer or has failed.
    func end() {
        if !isClients { caller.giveBack(stamp) }
    }

    var isEmpty: Bool { executed.isEmpty }

    /// To be called before each round of the command, and when its collection is gone.
    ///
    /// - Parameter parts: Gives all statements of the command.
    func meet(_ present: CollectionDescriptor?, _ context: CommandContext, parts: () -> [Part]) async throws(QueryError)
    {
        // A transaction ends with a change of its collections, and a copy brings the sessions' records along.
        guard context.transaction == nil, !hasBegun || present?.uuid != last?.uuid else { return last = present }
        var groups =
            mayBeRetry ? try await catalog.history.formerHomes(of: namespace, present, for: stamp, context) : []
        if let last {
            try await catalog.history.fence(.int64(Int64(last.id.rawValue)), context)
            groups.formUnion(last.groups)
        }
        if !groups.isEmpty {
            try await ask(groups.sorted(), about: parts(), context)
            if mayBeRetry, let present { catalog.history.noteAsked(about: stamp, to: namespace, present) }
        }
        (hasBegun, last) = (true, present)
    }

    private func ask(_ groups: [GroupID], about parts: [Part], _ context: CommandContext) async throws(QueryError) {
        wereSharded = wereSharded || groups.count > 1
        for (part, statementIDs) in parts {
            let body = ExecutedBody(part: part).document
            let request = GroupRequest(.checkExecuted, collection: last?.id ?? .system, body: body)
            let calls = groups.map { GroupCall($0, request).numbered(stamp, statementIDs) }
            for reply in try await caller.ask(calls, context).replies().map({ ExecutedReply($0.body) }) {
                for statement in reply.statements { executed[statement.id] = statement }
                image = reply.image ?? image
            }
        }
    }

    /// What a statement has come to, for its command to count once; nil when it is still to be carried out.
    func take(_ statementID: Int32) -> ExecutedStatement? { executed.removeValue(forKey: statementID) }

    /// Puts neighbours of one part together.
    static func parts(of statements: some Sequence<(part: Int32, id: Int32)>) -> [Part] {
        var parts: [Part] = []
        for (part, id) in statements {
            let isFull = parts.last?.statementIDs.count == Int(GroupRequest.statementsOfPart)
            if isFull || parts.last?.part != part { parts.append((part, [])) }
            parts[parts.count - 1].statementIDs.append(id)
        }
        return parts
    }
}
