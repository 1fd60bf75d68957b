import CairnBSON
import Glibc

/// An IPv4 or IPv6 address. One of IPv4 that comes in the form of IPv6 (`::ffff:10.0.0.1`) is one of IPv4.
package struct IPAddress: Hashable, Sendable {
    fileprivate let bytes: [UInt8]

    package init?(_ text: String) {
        var bytes = [UInt8](repeating: 0, count: 16)
        guard !text.utf8.contains(0) else { return nil }
        // Safety: each call writes at most 16 bytes.
        if unsafe inet_pton(AF_INET, text, &bytes) == 1 {
            self.bytes = Array(bytes.prefix(4))
        } else if unsafe inet_pton(AF_INET6, text, &bytes) == 1 {
            let isMapped = bytes.starts(with: [UInt8](repeating: 0, count: 10) + [0xFF, 0xFF])
            self.bytes = isMapped ? Array(bytes.suffix(4)) : bytes
        } else {
            return nil
        }
    }

    package var isLoopback: Bool { bytes.count == 4 ? bytes[0] == 127 : bytes == Array(repeating: 0, count: 15) + [1] }

    /// What one client is likely to have for itself: the address, or its network of 64 bits.
    var origin: ArraySlice<UInt8> { bytes.prefix(8) }
}

/// `authenticationRestrictions`: from where, and at which of the node's addresses, somebody may log in.
package struct Restrictions: Hashable, Sendable {
    private struct Network: Hashable {
        let address: IPAddress
        let bits: Int

        init?(_ text: String) {
            let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
            guard let address = IPAddress(String(parts[0])),
                let bits = parts.count == 2 ? Int(parts[1]) : address.bytes.count * 8,
                (0...address.bytes.count * 8).contains(bits)
            else { return nil }
            (self.address, self.bits) = (address, bits)
        }

        func contains(_ other: IPAddress?) -> Bool {
            guard let other, other.bytes.count == address.bytes.count else { return false }
            return (0..<bits).allSatisfy { (address.bytes[$0 / 8] ^ other.bytes[$0 / 8]) & (0x80 >> ($0 % 8)) == 0 }
        }
    }

    /// One way in. Nil leaves that end open.
    private struct Way: Hashable {
        var clients: [Network]?
        var servers: [Network]?
    }

    /// As it was given.
    private(set) var value = Value.list([])
    private var ways: [Way] = []

    init() {}

    /// Reads `[{clientSource: [networks], serverAddress: [networks]}]`.
    init(parsing value: Value) throws(QueryError) {
        let malformed = QueryError(
            .badValue,
            "authenticationRestrictions is an array of {clientSource: [<address or CIDR range>], serverAddress: […]}")
        guard let list = value.asArray else { throw malformed }
        self.value = value.compacted()
        for item in list {
            guard let fields = item.asDocument else { throw malformed }
            var way = Way()
            for field in fields {
                let texts = field.value.asArray.map(Array.init) ?? [field.value]
                let networks = texts.compactMap { $0.stringValue.flatMap(Network.init) }
                guard networks.count == texts.count else { throw malformed }
                switch field.name {
                case "clientSource": way.clients = networks
                case "serverAddress": way.servers = networks
                default: throw malformed
                }
            }
            ways.append(way)
        }
    }

    var isEmpty: Bool { ways.isEmpty }

    func admit(client: IPAddress?, server: IPAddress?) -> Bool {
        ways.isEmpty
            || ways.contains { way in
                way.clients?.contains { $0.contains(client) } ?? true
                    && way.servers?.contains { $0.contains(server) } ?? true
            }
    }
}
