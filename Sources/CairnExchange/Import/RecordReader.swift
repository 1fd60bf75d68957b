import CairnBSON

/// One document of a file, or what stands where one should be.
package struct Record: Sendable {
    package enum Content: Sendable {
        case document(Document)
        /// The records behind it can still be read.
        case rejected(reason: String)
    }

    /// The line on which it begins; in BSON, its number.
    package let line: Int
    package let content: Content
    /// The record as the file has it; empty for BSON.
    package let text: ArraySlice<UInt8>
}

/// Cuts a file into records, with memory for the longest one.
package protocol RecordReader {
    /// The next record; nil at the end.
    ///
    /// - Throws: where it is unknown at which byte the record after this one begins.
    mutating func next() throws(ExchangeError) -> Record?
}
