/// What a piece of work may cost. That decides on which threads it runs, and so behind what it can wait.
public enum WorkClass: Hashable, Sendable {
    /// Work on which single operations wait: the blocks of one document, the packing of a log entry.
    case foreground
    /// Work whose time is bounded by its bytes or by a number of steps: short queries, statements, large documents.
    case bulk
    /// Work that evaluates what a client wrote, and may go on until its time limit or for ever.
    case unbounded(Bulkhead)

    /// Unbounded work of one kind can take all its threads and memory, and the other kinds go on.
    public enum Bulkhead: Hashable, Sendable, CaseIterable {
        /// Queries of groups.
        case reads
        /// Searches and computations of groups' writes.
        case writes
        /// What a router parses and merges.
        case routing
    }
}
