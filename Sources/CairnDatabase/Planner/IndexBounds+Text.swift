import CairnBSON
import CairnQuery

// Bounds as `explain` shows them.
extension IndexBounds {
    /// The key pattern: of a wildcard index, with the path that is scanned.
    func keyPattern(of index: IndexState) -> Document {
        guard index.extractor.wildcard != nil else { return index.descriptor.key }
        return Document(zip(paths, index.descending).map { ($0.string, $1 ? -1 : 1) })
    }

    /// `{a: ["[1, 1]"], b: ["(5, inf.0]"]}`, each field in the direction in which its values are met.
    func document(of index: IndexState, isBackward: Bool) -> Document {
        var builder = DocumentBuilder()
        for (field, (path, intervals)) in zip(paths, fields).enumerated() {
            let isReversed = index.descending[field] != isBackward
            let texts = intervals.map { Value(Self.text($0, isBackward: isReversed)) }
            builder.append(path.string, BSONArray(isReversed ? texts.reversed() : texts))
        }
        return builder.finish()
    }

    /// The first and the last key of bounds that are one stretch, as a count of keys has them; nil for others.
    func ends(in index: IndexState) -> Document? {
        guard ranges.count == 1, fields.allSatisfy({ $0.count == 1 }) else { return nil }
        var (start, end) = (DocumentBuilder(), DocumentBuilder())
        var (includesStart, includesEnd) = (true, true)
        for (field, (path, intervals)) in zip(paths, fields).enumerated() {
            let interval = intervals[0]
            let isReversed = index.descending[field]
            start.append(path.string, isReversed ? interval.upper : interval.lower)
            end.append(path.string, isReversed ? interval.lower : interval.upper)
            includesStart = includesStart && (isReversed ? interval.includesUpper : interval.includesLower)
            includesEnd = includesEnd && (isReversed ? interval.includesLower : interval.includesUpper)
        }
        return [
            "startKey": .document(start.finish()), "startKeyInclusive": .bool(includesStart),
            "endKey": .document(end.finish()), "endKeyInclusive": .bool(includesEnd),
        ]
    }

    static func text(_ interval: ValueInterval, isBackward: Bool) -> String {
        let lower = text(interval.lower)
        let upper = text(interval.upper)
        return isBackward
            ? "\(interval.includesUpper ? "[" : "(")\(upper), \(lower)\(interval.includesLower ? "]" : ")")"
            : "\(interval.includesLower ? "[" : "(")\(lower), \(upper)\(interval.includesUpper ? "]" : ")")"
    }

    private static func text(_ value: Value) -> String {
        switch value {
        case .minKey: "MinKey"
        case .maxKey: "MaxKey"
        case .undefined: "undefined"
        case .null: "null"
        case .double(let number) where number.isInfinite: number < 0 ? "-inf.0" : "inf.0"
        default: "\(value)"
        }
    }
}
