import CairnBSON
import CairnFiles
import CairnProtocol
import CairnStorage

/// The keys of a tablet in words, for people who look into files.
///
/// An index's directions are in its descriptor, which a key does not carry. They are not needed: each field is tried both
/// ways, and the head in front of the `_id`, a birth, a hash of it or 0, says where the fields end. Only `null` and
/// `MaxKey` are each other's mirror.
public enum KeyDescription {
    /// What `key` stands for, or its bytes where it stands for nothing that is known.
    public static func text(of key: ArraySlice<UInt8>) -> String {
        guard key.count >= KeySpace.prefixBytes else { return InspectionText.bytes(key) }
        if SystemKey.contains(key) { return SystemKey(key).map(text(of:)) ?? InspectionText.bytes(key) }
        let collection = key.prefix(4).reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
        let index = key.dropFirst(4).prefix(2).reduce(UInt16(0)) { $0 << 8 | UInt16($1) }
        let rest = key.dropFirst(KeySpace.prefixBytes)
        var text = "collection \(collection)"
        if index == IndexID.records.rawValue {
            // The bounds of ranges are beginnings of keys.
            if rest.isEmpty { return text + " records" }
            guard let (head, id) = head(of: rest) else { return text + " records " + InspectionText.bytes(rest) }
            return text + " " + head + (id.isEmpty ? "" : " _id " + (value(of: id) ?? InspectionText.bytes(id)))
        }
        if index == IndexID.ids.rawValue {
            return text + " birth of _id " + (value(of: rest) ?? InspectionText.bytes(rest))
        }
        if let reserved = CappedOrder.text(of: key, index) ?? AdoptedSessions.text(of: key, index)
            ?? CollectionTotals.text(of: key, index)
        {
            return text + " " + reserved
        }
        text += " index \(index)"
        if rest.isEmpty { return text }
        var failed: Set<Int> = []
        guard let entry = entry(rest, &failed) else { return text + " " + InspectionText.bytes(rest) }
        return text + " (\(entry.fields.joined(separator: ", "))) \(entry.record)"
    }

    private static func text(of key: SystemKey) -> String {
        switch key {
        case .descriptor(let id): "system: descriptor of collection \(id)"
        case .dropped(let id): "system: collection \(id) was dropped"
        case .indexFlags(let id, let index): "system: flags of index \(index) of collection \(id)"
        case .session(let high, let low): "system: session \(InspectionText.fileID(high))\(InspectionText.fileID(low))"
        case .ceiling: "system: version ceiling"
        case .appliedTerm: "system: term of the last applied entry"
        case .appliedConfiguration: "system: last applied configuration"
        case .obsolete: "system: not in use"
        case .recording(let scope): "system: recording of \(scope)"
        case .changeLosses: "system: what the change log has lost"
        case .change(let position): "system: change at version \(position.version)"
        case .staged(let id): "system: transaction \(id.text)"
        case .stagedPart(let id, let part): "system: part \(part) of transaction \(id.text)"
        case .level: "system: level"
        case .hasPieces: "system: there are pieces"
        case .piece(let shipment, let offset): "system: piece at \(offset) of shipment \(shipment.rawValue)"
        case .writeOrder: "system: order of the writes"
        }
    }

    /// The head with which `bytes` begin, and what follows it.
    private static func head(of bytes: ArraySlice<UInt8>) -> (text: String, id: ArraySlice<UInt8>)? {
        guard let count = bytes.first.map(KeySpace.headBytes(beginningWith:)), bytes.count >= count else { return nil }
        let number = Birth(stored: bytes.prefix(count)).rawValue
        // A descending field may begin like a birth, but like none before the year 2109.
        guard number >> 58 == 0 else { return nil }
        return ((count == Birth.byteCount ? "birth" : "slot") + " \(number)", bytes.dropFirst(count))
    }

    /// All of `bytes` as one value.
    private static func value(of bytes: ArraySlice<UInt8>) -> String? {
        var reader = KeyValueReader(bytes, descending: false)
        guard let text = reader.value(), reader.isAtEnd else { return nil }
        return text
    }

    /// Takes an index entry apart; `failed` are places from which it cannot be done.
    private static func entry(
        _ bytes: ArraySlice<UInt8>, _ failed: inout Set<Int>
    ) -> (fields: [String], record: String)? {
        guard bytes.count >= 3, !failed.contains(bytes.startIndex) else { return nil }
        if let (head, id) = head(of: bytes), let text = value(of: id),
            head.hasPrefix("birth") || head == "slot 0" || head == "slot \(HashSlot.slot(ofEncodedKey: id))"
        {
            return ([], head + " _id " + text)
        }
        for descending in [false, true] {
            guard let length = KeyEncoding.skip(bytes, descending: descending), length <= bytes.count else { continue }
            var reader = KeyValueReader(bytes.prefix(length), descending: descending)
            guard let field = reader.value(), reader.isAtEnd, var rest = entry(bytes.dropFirst(length), &failed) else {
                continue
            }
            rest.fields.insert(field == "MaxKey" ? "null or MaxKey" : field, at: 0)
            return rest
        }
        failed.insert(bytes.startIndex)
        return nil
    }
}
