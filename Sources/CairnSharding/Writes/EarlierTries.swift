import CairnBSON
import CairnQuery

/// What has been done of one write command in other collections than the one that has its name now.
///
/// A collection may be renamed, replaced or dropped between two shares of a request, between a request and its
/// repetition, or before a client's retry. A group that refuses the rest does not say how far it had come, and the
/// groups of the next collection know nothing of it. So whenever the name stands for something else, the former groups
/// are asked. What they have done is counted, and only the rest goes to the new collection.
final class EarlierTries {
    /// The numbers of statements that groups remember together.
    typealias Part = (part: Int32, statementIDs: [Int32])

    private let router: Router
    private let namespace: Namespace
    private let stamp: SessionStamp
    private let mayBeRetry: Bool
    private var hasBegun = false
    private var last: CollectionDescriptor?
    private var executed: [Int32: ExecutedStatement] = [:]

    /// What a `findAndModify` has answered.
    private(set) var image: Document?
    /// Whether several groups were asked, of which each knows only its share of a statement about many documents.
    private(set) var wereSpread = false

    /// - Parameter mayBeRetry: Whether the command may have been tried before, under the same number.
    init(_ router: Router, _ namespace: Namespace, _ stamp: SessionStamp, mayBeRetry: Bool) {
        (self.router, self.namespace, self.stamp, self.mayBeRetry) = (router, namespace, stamp, mayBeRetry)
    }

    var isEmpty: Bool { executed.isEmpty }

    /// To be called before each round of the command, and when its collection is gone.
    ///
    /// - Parameter parts: Gives all statements of the command.
    func meet(_ present: CollectionDescriptor?, _ context: CommandContext, parts: () -> [Part]) async throws(QueryError)
    {
        // A transaction ends with a change of its collections, and a copy brings the sessions' records along.
        guard context.transaction == nil, !hasBegun || present?.uuid != last?.uuid else { return last = present }
        var groups = mayBeRetry ? try await router.formerHomes(of: namespace, present, for: stamp, context) : []
        if let last {
            try await router.fence(.int64(Int64(last.id.rawValue)), context)
            groups.formUnion(last.groups)
        }
        if !groups.isEmpty {
            try await ask(groups.sorted(), about: parts(), context)
            if mayBeRetry, let present, router.shardMap.formerHomes[namespace]?.precede(present) == true {
                router.shardMap.formerHomes[namespace]?.noteAsked(about: stamp)
            }
        }
        (hasBegun, last) = (true, present)
    }

    private func ask(_ groups: [GroupID], about parts: [Part], _ context: CommandContext) async throws(QueryError) {
        wereSpread = wereSpread || groups.count > 1
        for (part, statementIDs) in parts {
            let body = ExecutedBody(part: part).document
            let request = GroupRequest(.checkExecuted, collection: last?.id ?? .system, body: body)
            let questions = groups.map { Question($0, request).numbered(stamp, statementIDs) }
            for reply in try await router.caller.ask(questions, context).replies().map({ ExecutedReply($0.body) }) {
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
