import CairnBSON
import CairnBase
import CairnProtocol

/// The time that replies have at their end: `operationTime`, which a driver names in the next reads of a causally
/// consistent session (`readConcern.afterClusterTime`), and `$clusterTime`, which it passes on to other nodes.
///
/// It is at or above the version of all that the command wrote or read. A write that has changed documents names its
/// own `operationTime`.
struct ClusterTime {
    private var version = Version.zero
    /// The fields, in which the two timestamps are overwritten: under load each reply has new ones.
    private var bytes: [UInt8]
    private let places: [Int]
    /// `$clusterTime` alone, which stands at the same place.
    private var shortBytes: [UInt8]

    init() {
        // Nothing is signed. A time that a client names is bounded instead, by the node's own clock.
        let signature: Document = ["hash": .binary(Binary([UInt8](repeating: 0, count: 20)[...])), "keyId": .int64(0)]
        let unset = Value.timestamp(Timestamp(rawValue: .max))
        let fields: Document = [
            "$clusterTime": ["clusterTime": unset, "signature": .document(signature)], "operationTime": unset,
        ]
        bytes = Array(fields.bytes)
        shortBytes = Array(fields.removing("operationTime").bytes)
        places = bytes.ranges(of: [UInt8](repeating: 0xFF, count: 8)).map(\.lowerBound)
        followWallClock()
    }

    /// A loop that hears nothing of the groups would else name a time long ago.
    mutating func followWallClock() {
        advance(to: VersionClock.version(milliseconds: UInt64(clamping: LoopClock.wallMilliseconds / 1_000 * 1_000)))
    }

    mutating func fields(atLeast time: Version, withOperationTime: Bool = true) -> Document {
        advance(to: time)
        return Document(trusted: withOperationTime ? bytes[...] : shortBytes[...])
    }

    private mutating func advance(to time: Version) {
        guard time > version else { return }
        version = time
        let stamp = Timestamp(time).rawValue
        for offset in 0..<8 {
            let byte = UInt8(truncatingIfNeeded: stamp >> UInt64(8 * offset))
            for place in places { bytes[place + offset] = byte }
            shortBytes[places[0] + offset] = byte
        }
    }
}
