/// What the key of a collection's record is, and so in which order a group has the documents. It is given once.
public enum RecordLayout: Hashable, Sendable {
    /// By ``Birth``, with a unique index on `_id`: the order of insertion.
    case byBirth
    /// By `_id`: MongoDB's `clusteredIndex`, and all collections that were made below cluster level 7.
    case byID
    /// By the hash slot of `_id`: the meta group's own collections, whose keys nodes of level 6 write too.
    case bySlot
}
