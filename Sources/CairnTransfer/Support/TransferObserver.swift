import CairnBSON

/// Hears how far long work is.
package protocol TransferObserver {
    /// A phase begins, of which an earlier run may have done a part.
    ///
    /// - Parameter total: its bytes; nil where they are not known.
    func begin(total: UInt64?, done: UInt64)
    func advance(to done: UInt64, about subject: String)
    /// Something that the operator should read.
    func note(_ text: String)
}

/// Where work notes how far it is, so that the same command goes on there after an interruption.
package protocol CheckpointStore {
    func read() throws -> Document?
    func write(_ state: Document)
    func remove()
}
