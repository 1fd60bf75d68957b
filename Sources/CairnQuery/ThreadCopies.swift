import CairnBSON

// Threads that run one query at the same time wait for each other's reference counts: those of its objects, and that of
// the bytes which its names and strings are slices of. So each part of a scan parses a copy of those bytes.

/// A longer text takes more time to parse than the copy spares a part.
private let copiedBytesMax = 64 << 10

extension Filter {
    /// The filter for one of the parts of a scan.
    ///
    /// - Parameter context: the one that it was parsed in.
    package func forPartOfScan(context: QueryContext) throws(QueryError) -> Filter {
        guard !isAlwaysTrue, search == nil, source.byteCount <= copiedBytesMax else { return self }
        return try Filter(parsing: source.unshared, context: context)
    }
}

extension Pipeline {
    /// The pipeline for one of the parts of a scan.
    package func forPartOfScan() throws(QueryError) -> Pipeline {
        steps.reduce(0) { $0 + $1.source.byteCount } > copiedBytesMax ? self : try copied()
    }

    /// The same pipeline in objects and bytes of its own.
    public func copied() throws(QueryError) -> Pipeline {
        try Pipeline(parsing: source.map(\.unshared), context: context, allowsInternal: true)
    }
}

extension Document {
    /// `compacted()` keeps a buffer that holds nothing else, and with it that buffer's reference count.
    fileprivate var unshared: Document { Document(trusted: bytes.map { $0 }[...]) }
}
