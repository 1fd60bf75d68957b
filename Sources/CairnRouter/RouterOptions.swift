import CairnDefects
import CairnQuery

/// How a router behaves. Times are nanoseconds, sizes bytes.
public struct RouterOptions: Sendable {
    /// How long a command waits for a group that does not answer, when it does not say (`maxTimeMS`): elections pass
    /// within it. One that does not read or change many documents takes no longer altogether.
    public var commandNanoseconds: UInt64 = 15_000_000_000
    /// The extra time for each statement of a write: a disk may be slow, and a batch may have 100,000.
    public var statementNanoseconds: UInt64 = 1_000_000
    /// The extra time for each byte of a write: a group writes large documents one at a time, whoever has sent them.
    public var byteNanoseconds: UInt64 = 2_000
    /// The first pause before a group without a leader is asked again; it doubles from there.
    public var retryPauseNanoseconds: UInt64 = 10_000_000
    /// The longest such pause.
    public var retryPauseNanosecondsMax: UInt64 = 250_000_000
    /// Bytes of the latest changes that are kept for all streams. One that is further back reads for itself.
    public var sharedChangeBytes = 16 << 20
    /// How often a command may start anew because the catalog changed under it.
    public var staleRetriesMax = 128
    /// A cursor that nobody asked for so long is closed.
    public var cursorIdleNanoseconds: UInt64 = 600_000_000_000
    /// Open cursors of one router; one more is refused.
    public var cursorsMax = 10_000
    /// Bytes of long commands whose parsed forms open cursors keep. Beyond them those are closed that nobody asks for.
    public var cursorQueryBytesMax = 64 << 20
    /// The documents of one reply, together.
    public var replyBytesMax = 16 << 20
    /// The documents of a first batch that asks for no size, as MongoDB has it.
    public var firstBatchDocuments = 101
    /// Bytes that one `$sort` and one `$group` of an aggregation's merging part may hold.
    public var stageMemory = StageMemory()
    /// Bytes that any other stage of the merging part may hold; above it the command fails instead of the node.
    public var mergeBytesMax = 100 << 20
    /// Bytes that the stages of one aggregation's merging part may hold together.
    public var queryBytesMax = 256 << 20
    /// What queries of the node may hold together; nil for no more than each one's own limits.
    public var queryMemory: MemoryAccount?
    /// Steps (`WorkMeter`) of what is evaluated on the loop; what takes more is begun anew on a worker.
    public var stepsAtOnce = 20_000
    /// Bytes of a filter or a pipeline that are parsed on the loop; longer ones are offloaded.
    public var argumentBytesAtOnce = 16 << 10
    /// Whether a short query over several groups is answered by one node that has replicas of all of them.
    public var readsJointly = true
    /// How large a collection gets, in bytes of its group's tables, before it is sharded over all groups
    /// (``DataGroup/outgrown(_:)``). Until then it is whole in the group that its database has. 0 shards every new
    /// collection from the start.
    public var shardAtBytes: UInt64 = 0
    /// Bytes of documents sent to one group in one request; larger batches go in several.
    public var requestBytesMax = 4 << 20
    /// Documents of an insertion in one such request.
    public var requestDocumentsMax = 2_500
    /// The time slice: how long a command that does not have to wait keeps the loop before it yields.
    public var sliceNanoseconds: UInt64 = 1_000_000

    /// A transaction that is open for longer is aborted. The groups have a limit of their own.
    public var transactionNanoseconds: UInt64 = 60_000_000_000

    /// Deliberate bugs, for the tests of the tests.
    public var defects = Defects()

    /// Whether the nodes encrypt their data, so that backups have to be encrypted too.
    public var isDataEncrypted = false

    public init() {}
}
