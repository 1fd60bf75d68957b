import CairnBSON
import CairnBase
import CairnProtocol

/// What became of a request to one group, once every repetition that is safe has been tried.
typealias GroupResult = Result<GroupReply, GroupFailure>

/// One request to one group, repeated while that is safe and time is left.
struct GroupCall {
    var group: GroupID
    var request: GroupRequest
    /// Sent to a group that lacks it or has an older one.
    var descriptor: CollectionDescriptor?
    /// The one replica to ask, leader or not: a cursor lives where it was opened.
    var node: NodeID?
    /// Whether it is to end when nobody waits for the answer, although it writes: one that has no deadline, since it
    /// looks at any number of documents.
    var endsWithCommand = false

    init(_ group: GroupID, _ request: GroupRequest, _ descriptor: CollectionDescriptor? = nil, at node: NodeID? = nil) {
        self.group = group
        self.request = request
        self.descriptor = descriptor
        self.node = node
    }

    /// A request about the documents of one chunk, by the descriptor that the router knows.
    init(
        _ operation: GroupOperation, to chunk: ChunkReference, of descriptor: CollectionDescriptor,
        body: Document = Document(), documents: [Document] = []
    ) {
        let request = GroupRequest(
            operation, collection: chunk.id, epoch: descriptor.epoch, body: body, documents: documents)
        self.init(chunk.group, request, descriptor)
    }

    /// The same as statements of a numbered write.
    func numbered(_ stamp: SessionStamp?, _ statementIDs: [Int32] = [], attempt: UInt64? = nil) -> GroupCall {
        var call = self
        call.request.session = stamp
        call.request.statementIDs = statementIDs
        call.request.attempt = attempt
        return call
    }

    /// Whether nothing is left behind when nobody waits for the answer. What the meta group is asked belongs to changes
    /// of several steps.
    var isInterruptible: Bool { (request.operation.isInterruptible && group != .meta) || endsWithCommand }
}
