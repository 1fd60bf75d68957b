internal import CX509

/// One attribute of a certificate's subject, such as `CN=ada`.
struct NameAttribute {
    /// The position among all attributes of the subject.
    let index: Int32
    /// libcrypto's number for the type.
    let kind: Int32
    /// The attribute as ``CertificateFacts/formerSubject`` has it.
    let formerText: String

    private static let formerKeys = [
        NID_commonName: "CN", NID_countryName: "C", NID_localityName: "L", NID_stateOrProvinceName: "ST",
        NID_organizationName: "O", NID_organizationalUnitName: "OU", NID_streetAddress: "STREET",
        NID_domainComponent: "DC", NID_pkcs9_emailAddress: "E",
    ]

    /// Safety: `entry` lives during the call, and libcrypto writes no more bytes than it has announced.
    fileprivate init(_ entry: OpaquePointer?, at index: Int32) {
        let type = unsafe X509_NAME_ENTRY_get_object(entry)
        (self.index, kind) = (index, unsafe OBJ_obj2nid(type))
        var number = [CChar](repeating: 0, count: max(0, Int(unsafe OBJ_obj2txt(nil, 0, type, 1))) + 1)
        unsafe OBJ_obj2txt(&number, Int32(number.count), type, 1)
        let key = Self.formerKeys[kind] ?? String(decoding: number.dropLast().map(UInt8.init), as: UTF8.self)
        formerText = unsafe "\(key)=\(Self.escaped(Self.formerValue(X509_NAME_ENTRY_get_data(entry))))"
    }

    /// The text of a well-formed UTF8String, PrintableString or IA5String. Any other value is a list of its DER.
    private static func formerValue(_ value: UnsafePointer<ASN1_STRING>?) -> [UInt8] {
        let bytes = unsafe CertificateFacts.bytes(of: value)
        switch unsafe ASN1_STRING_type(value) {
        case V_ASN1_UTF8STRING: return bytes
        case V_ASN1_IA5STRING where bytes.allSatisfy { $0 < 128 }: return bytes
        case V_ASN1_PRINTABLESTRING
        where unsafe ASN1_PRINTABLE_type(bytes, Int32(bytes.count)) == V_ASN1_PRINTABLESTRING:
            return bytes
        default:
            var der: UnsafeMutablePointer<UInt8>?
            let count = unsafe i2d_ASN1_PRINTABLE(value, &der)
            defer { unsafe CRYPTO_free(der, nil, 0) }
            return Array("ASN1Any(\(unsafe Array(UnsafeBufferPointer(start: der, count: max(0, Int(count))))))".utf8)
        }
    }

    /// Unlike `subject`, this escapes all leading spaces and `#`, all trailing spaces, and nothing beyond ASCII.
    private static func escaped(_ bytes: [UInt8]) -> String {
        let start = bytes.firstIndex { !" #".utf8.contains($0) } ?? bytes.count
        let last = bytes.lastIndex { $0 != UInt8(ascii: " ") } ?? -1
        let result = bytes.enumerated().flatMap { place, byte in
            place < start || place > last || #",+"\<>;"#.utf8.contains(byte) ? [UInt8(ascii: "\\"), byte] : [byte]
        }
        return String(decoding: result, as: UTF8.self)
    }
}

extension CertificateFacts {
    /// The subject in the other spelling under which directories hold users: `E=` for an e-mail address, and numbers
    /// for all but nine types of attribute.
    package var formerSubject: String {
        relativeNames.reversed().map { $0.map(\.formerText).joined(separator: "+") }.joined(separator: ",")
    }

    /// The subject's relative distinguished names in the certificate's order. Most have one attribute.
    var relativeNames: [[NameAttribute]] {
        unsafe object.with { certificate in
            let name = unsafe X509_get_subject_name(certificate)
            var names: [Int32: [NameAttribute]] = [:]
            for index in 0..<(unsafe X509_NAME_entry_count(name)) {
                let entry = unsafe X509_NAME_get_entry(name, index)
                unsafe names[X509_NAME_ENTRY_set(entry), default: []].append(NameAttribute(entry, at: index))
            }
            return names.sorted { $0.key < $1.key }.map(\.value)
        }
    }
}
