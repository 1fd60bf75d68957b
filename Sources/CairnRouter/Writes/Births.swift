import CairnBSON
import CairnProtocol

/// Gives the statements of one command the births of the documents that they may insert, where their group cannot: each
/// group of a sharded collection sees only some of them.
struct Births {
    private let given: BirthList?
    private let count: Int
    private var first: Birth?

    /// - Throws: code 2 when the command has births of its own, and not one for each of its `count` statements.
    init(of write: WriteCommand, count: Int) throws(QueryError) {
        (given, self.count) = (BirthList(write.births, count: count), count)
        guard write.births == nil || given != nil else {
            throw QueryError(
                .badValue, "'\(BirthList.commandField)' must have \(Birth.byteCount) bytes for each statement")
        }
    }

    /// - Parameter places: of a request's statements in the command.
    mutating func of(_ places: some Collection<Int>, in descriptor: CollectionDescriptor, by caller: GroupCaller)
        -> BirthList?
    {
        if let given { return BirthList(places.lazy.map { given[$0] }) }
        guard descriptor.needsRoutersBirths else { return nil }
        let first = first ?? caller.reserveBirths(count)
        self.first = first
        return BirthList(places.lazy.map(first.advanced(by:)))
    }
}

extension CollectionDescriptor {
    var needsRoutersBirths: Bool { layout == .byBirth && soleOwner == nil }
}
