import COpenSSL
import CairnBSON

/// `$toHashedIndexKey`: the number that MongoDB's hashed indexes have for a value. Cairn's own have another.
enum HashedIndexKey {
    /// The first eight bytes of the MD5 of a seed of 0 and the value, with each number as the integer that it is cut to.
    static func of(_ value: Value) throws(QueryError) -> Int64 {
        var bytes: [UInt8] = [0, 0, 0, 0]
        try append(Document().appending("", value).first, isNamed: false, to: &bytes)
        var digest = [UInt8](repeating: 0, count: 16)
        // Safety: both arrays live through the call, and an MD5 has 16 bytes.
        guard unsafe EVP_Digest(bytes, bytes.count, &digest, nil, EVP_md5(), nil) == 1 else {
            throw QueryError(.badValue, "$toHashedIndexKey needs MD5, which this OpenSSL refuses")
        }
        return digest.prefix(8).reversed().reduce(0) { $0 << 8 | Int64($1) }
    }

    /// - Parameter element: nil for the end of a document.
    private static func append(_ element: Document.Element?, isNamed: Bool, to bytes: inout [UInt8]) throws(QueryError)
    {
        func append(_ number: some FixedWidthInteger) {
            bytes += stride(from: 0, to: number.bitWidth, by: 8).map { UInt8(truncatingIfNeeded: number >> $0) }
        }
        try WorkMeter.pass(4)
        append(element.map { rank(of: $0.type) } ?? 0)
        guard let element else { return }
        if isNamed { bytes += element.name.utf8 + [0] }
        if let number = element.value.nearestCount {
            append(element.value == .double(0x1p63) ? .min : number)
        } else if let inner = element.value.asDocument ?? element.value.asArray?.document {
            for field in inner { try Self.append(field, isNamed: true, to: &bytes) }
            try Self.append(nil, isNamed: true, to: &bytes)
        } else {
            bytes += element.valueBytes
        }
    }

    private static func rank(of type: BSONType) -> Int32 {
        switch type {
        case .minKey: -1
        case .undefined: 0
        case .null: 5
        case .double, .int32, .int64, .decimal128: 10
        case .string, .symbol: 15
        case .document: 20
        case .array: 25
        case .binary: 30
        case .objectID: 35
        case .bool: 40
        case .date: 45
        case .timestamp: 47
        case .regex: 50
        case .dbPointer: 55
        case .javaScript: 60
        case .javaScriptWithScope: 65
        case .maxKey: 127
        }
    }
}
