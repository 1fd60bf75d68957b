/// The bytes of a configuration in an ``Entry`` and wherever a host keeps one:
///
///     version (u8 = 1) | voters | outgoing | learners | nextLearners
///     each list: count (u16 LE) | node (u64 LE) ...
extension Configuration {
    private static let formatVersion: UInt8 = 1

    /// The configuration as bytes.
    public func encoded() -> [UInt8] {
        var bytes: [UInt8] = [Self.formatVersion]
        bytes.reserveCapacity(9 + 8 * (voters.count + outgoing.count + learners.count + nextLearners.count))
        for list in [voters, outgoing, learners, nextLearners] {
            bytes.append(littleEndian: UInt16(list.count))
            for node in list { bytes.append(littleEndian: node.rawValue) }
        }
        return bytes
    }

    /// The configuration that `bytes` hold; nil when they hold none, or one without voters.
    public init?(decoding bytes: ArraySlice<UInt8>) {
        var reader = BasicByteReader<_, ByteFault>(bytes)
        func list() throws -> [NodeID] {
            try (0..<reader.integer(UInt16.self)).map { _ in NodeID(try reader.integer()) }
        }
        guard (try? reader.integer()) == Self.formatVersion, let lists = try? [list(), list(), list(), list()],
            reader.remaining == 0, !lists[0].isEmpty
        else { return nil }
        self.init(voters: lists[0], outgoing: lists[1], learners: lists[2], nextLearners: lists[3])
    }
}
