extension Document {
    /// What the top level of a document has, as far as an insertion asks.
    package struct Outline {
        package var idCount = 0
        package var hasTimestamp = false
        /// Whether a value is a document or an array.
        package var hasLevels = false
    }

    /// One pass that makes no ``Element``: each of those would retain and release the bytes.
    package var outline: Outline {
        unsafe withUTF8(of: "_id") { id in
            unsafe bytes.withUnsafeBytes { frame in
                var outline = Outline()
                var walker = unsafe ElementWalker(frame)
                while walker.advance() {
                    if unsafe walker.nameIs(id) { outline.idCount += 1 }
                    switch walker.type {
                    case BSONType.timestamp.rawValue: outline.hasTimestamp = true
                    case BSONType.document.rawValue, BSONType.array.rawValue: outline.hasLevels = true
                    default: break
                    }
                }
                return outline
            }
        }
    }
}
