extension Document {
    /// True if documents and arrays lie in each other more than `limit` deep, this one counted.
    package func exceedsDepth(_ limit: Int) -> Bool {
        unsafe bytes.withUnsafeBytes { unsafe Self.frame($0, exceedsDepth: limit) }
    }

    private static func frame(_ bytes: UnsafeRawBufferPointer, exceedsDepth limit: Int) -> Bool {
        // A level takes at least seven bytes, so what is small cannot be deep.
        guard bytes.count > limit * 7 else { return false }
        if limit <= 0 { return true }
        var walker = unsafe ElementWalker(bytes)
        while walker.advance() {
            guard walker.type == BSONType.document.rawValue || walker.type == BSONType.array.rawValue else { continue }
            // Safety: the walker has checked that the value lies in the frame.
            let inner = unsafe UnsafeRawBufferPointer(rebasing: bytes[walker.valueStart..<walker.valueEnd])
            if unsafe frame(inner, exceedsDepth: limit - 1) { return true }
        }
        return false
    }
}
