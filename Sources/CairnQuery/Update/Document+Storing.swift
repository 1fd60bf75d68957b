public import CairnBSON

extension Document {
    static let severalIDs = QueryError(.badValue, "can't have multiple _id fields in one document")

    /// A client's new document as it is stored. One pass over its fields finds that most are that already.
    ///
    /// - Parameter now: what a `Timestamp(0, 0)` becomes; nil keeps it.
    /// - Throws: code 2 for several `_id`s, 15 for too many levels.
    public func checkedForInsertion(at now: @autoclosure () -> Timestamp?) throws(QueryError) -> Document {
        let outline = outline
        guard outline.idCount <= 1 else { throw Self.severalIDs }
        if outline.hasLevels, exceedsDepth(Update.depthMax) {
            throw QueryError(
                .overflow, "cannot insert document because it exceeds \(Update.depthMax) levels of nesting")
        }
        guard outline.hasTimestamp, let time = now() else { return self }
        return fillingEmptyTimestamps(with: time)
    }

    /// The document as it is stored: a field of the top level that holds `Timestamp(0, 0)` gets the time at which it is
    /// written. `_id` keeps what it is given.
    public func fillingEmptyTimestamps(with now: @autoclosure () -> Timestamp) -> Document {
        func isEmpty(_ element: Element) -> Bool {
            guard element.type == .timestamp, element.name != "_id", case .timestamp(let time) = element.value else {
                return false
            }
            return time.rawValue == 0
        }
        guard contains(where: isEmpty) else { return self }
        var builder = DocumentBuilder()
        let now = Value.timestamp(now())
        for element in self {
            if isEmpty(element) { builder.append(element.name, now) } else { builder.append(element: element) }
        }
        return builder.finish()
    }
}
