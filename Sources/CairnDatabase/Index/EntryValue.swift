import CairnBSON
import CairnQuery

/// What an index entry says about the values in its key beyond their order: the entry's value, from which queries are
/// answered without a look at the document. The format is in <doc:KeySpace>.
///
/// An entry whose value is empty says nothing, as those do that were written before there were such values.
enum EntryValue {
    /// How a value of the key is turned into that of the document; half a byte each.
    enum Form: UInt8 {
        /// The entry does not tell: the document has to be asked. Numbers that are not known mean this too.
        case untold = 0
        /// The document has no such field; the key has null.
        case missing = 1
        /// What the key says is the value.
        case itself = 2
        case int32 = 3
        case int64 = 4
        case double = 5
        /// The key has undefined. Only the first field has this form, and the entry then tells nothing else.
        case emptyArray = 6

        /// - Parameter value: as the document has it.
        init(of value: Value, in collation: @autoclosure () -> Collation?) {
            switch value {
            case .int32: self = .int32
            case .int64: self = .int64
            // Of zeros and of what is no number there are several, and the key has one.
            case .double(let number): self = (number == 0 && number.sign == .minus) || number.isNaN ? .untold : .double
            case .string: self = collation() == nil ? .itself : .untold
            case .null, .bool, .objectID, .date, .timestamp, .binary, .minKey, .maxKey: self = .itself
            default: self = .untold
            }
        }

        /// The document's value, from the one that its key was decoded to; nil when that does not tell.
        func value(of decoded: Value) -> Value? {
            switch (self, decoded) {
            case (.itself, _): decoded
            case (.int32, .int64(let number)): Int32(exactly: number).map { .int32($0) }
            case (.int64, .int64): decoded
            // The least of them has no positive counterpart and is kept as a double.
            case (.int64, .double(let number)): Int64(exactly: number).map { .int64($0) }
            case (.double, .int64(let number)): .double(Double(number))
            case (.double, .double): decoded
            default: nil
            }
        }
    }

    /// The value of the only entry that `index` has of a document.
    ///
    /// - Parameters:
    ///   - id: the document's `_id`.
    ///   - fields: what the index takes of it.
    static func make(_ index: IndexState, id: Value, fields: [IndexKeyExtractor.Field]) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(fields.count / 2 + 1 + (fields.count > 1 ? fields.count : 0))
        let form = Form(of: id, in: nil)
        bytes.append(form.rawValue << 4)
        var tellsAny = form != .untold
        var isInOrder = true
        var last = 0
        for number in fields.indices {
            var form = Form.untold
            if let position = fields[number].position {
                if index.extractor.holdsValue(inField: number) {
                    form = Form(of: fields[number].value, in: index.collation)
                }
                isInOrder = isInOrder && position >= last
                last = position
            } else if index.extractor.holdsValue(inField: number), index.paths[number].components.count == 1 {
                // Where a longer path ends before its time, what is there instead is not known.
                form = .missing
            }
            tellsAny = tellsAny || form != .untold
            if number % 2 == 0 { bytes[bytes.count - 1] |= form.rawValue } else { bytes.append(form.rawValue << 4) }
        }
        guard tellsAny else { return [] }
        if !isInOrder { appendOrder(of: fields, to: &bytes) }
        return bytes
    }

    /// The value of the entries that `index` has of a document with arrays.
    ///
    /// - Parameter record: the key of the document's record. One without a birth may be changed by a leader of an
    ///   older level, which would leave a value as it is when the key stays.
    static func make(_ index: IndexState, spreading document: Document, record: [UInt8]) -> [UInt8] {
        guard index.extractor.traits.hasEveryDocument, KeySpace.birth(ofRecord: record[...]) != nil else { return [] }
        let first = index.paths[0].components.reduce(Value?.some(.document(document))) { $0?.asDocument?[$1.name] }
        return first?.asArray?.isEmpty == true ? [Form.emptyArray.rawValue] : []
    }

    /// Appends the numbers of the fields in the order in which the document has them.
    private static func appendOrder(of fields: [IndexKeyExtractor.Field], to bytes: inout [UInt8]) {
        let present = fields.indices.filter { fields[$0].position != nil }
        let ordered = present.sorted { (fields[$0].position!, $0) < (fields[$1].position!, $1) }
        bytes.append(contentsOf: ordered.map { UInt8($0) })
    }

    /// The form of the value at a place: 0 is `_id`, then come the fields.
    @inline(__always)
    static func form(at place: Int, in value: ArraySlice<UInt8>) -> Form {
        let index = value.startIndex + place / 2
        guard index < value.endIndex else { return .untold }
        return Form(rawValue: place % 2 == 0 ? value[index] >> 4 : value[index] & 0x0F) ?? .untold
    }

    /// The numbers of the fields in the order of the document; empty for the index's own order.
    @inline(__always)
    static func order(fieldCount: Int, in value: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        value.dropFirst((fieldCount + 2) / 2)
    }
}
