import CairnBase
import CairnProtocol
import CairnStorage

/// A key of the system's space, collection 0: what a group keeps for itself, replicated as documents are.
///
/// ```
/// 0 u32 ‖ 1 u16 ‖ collection u32 BE                  → the collection's descriptor (BSON)
/// 0 u32 ‖ 2 u16 ‖ collection u32 BE                  → nothing: the collection was dropped
/// 0 u32 ‖ 3 u16 ‖ collection u32 BE ‖ index u16 BE   → flags u8 (IndexFlags)
/// 0 u32 ‖ 4 u16 ‖ session 16 bytes                   → what the session's last retryable write did (SessionRecord)
/// 0 u32 ‖ 5 u16                                      → version ceiling u64 LE
/// 0 u32 ‖ 6 u16                                      → term of the last applied entry u64 LE
/// 0 u32 ‖ 7 u16                                      → payload of the last applied configuration entry
/// 0 u32 ‖ 8 u16                                      → written by builds of level 6, and not read
/// 0 u32 ‖ 10 u16 ‖ scope                             → that its changes are recorded (Recording)
/// 0 u32 ‖ 11 u16                                     → what the change log has lost (ChangeLogLosses)
/// 0 u32 ‖ 12 u16 ‖ position                          → a change of a document (ChangeRecord)
/// 0 u32 ‖ 13 u16 ‖ session 16 bytes ‖ number u64 BE  → a transaction that is staged or finished (StagedRecord)
/// 0 u32 ‖ 14 u16 ‖ session ‖ number ‖ part u32 BE    → some of its writes (WriteBatch)
/// 0 u32 ‖ 15 u16                                     → the level from here on u64 LE; none is level 1
/// 0 u32 ‖ 16 u16                                     → nothing: there are pieces
/// 0 u32 ‖ 17 u16 ‖ shipment u64 BE ‖ offset u32 BE   → a piece of a value that is about to be written (Shipment)
/// 0 u32 ‖ 18 u16                                     → the order of this version's writes (WriteOrder)
/// ```
///
/// The applied index is not here: it is the mark that the engine stores with every batch. Kinds 6 to 8 are written by
/// the replica as it applies, the others by the leader's proposals.
enum SystemKey: Equatable {
    case descriptor(CollectionID)
    case dropped(CollectionID)
    case indexFlags(CollectionID, IndexID)
    case session(high: UInt64, low: UInt64)
    case ceiling
    case appliedTerm
    case appliedConfiguration
    case obsolete
    case recording(WatchScope)
    case changeLosses
    case change(ChangePosition)
    case staged(SessionStamp)
    case stagedPart(SessionStamp, UInt32)
    case level
    case hasPieces
    case piece(Version, offset: UInt32)
    case writeOrder

    enum Kind: UInt16 {
        case descriptor = 1
        case dropped = 2
        case indexFlags = 3
        case session = 4
        case ceiling = 5
        case appliedTerm = 6
        case appliedConfiguration = 7
        case obsolete = 8
        case recording = 10
        case changeLosses = 11
        case change = 12
        case staged = 13
        case stagedPart = 14
        case level = 15
        case hasPieces = 16
        case piece = 17
        case writeOrder = 18
    }

    static func prefix(_ kind: Kind) -> [UInt8] {
        KeySpace.prefix(.system, IndexID(kind.rawValue))
    }

    var bytes: [UInt8] {
        func key(_ kind: Kind, _ parts: (value: UInt64, bytes: Int)...) -> [UInt8] {
            var key = Self.prefix(kind)
            for part in parts {
                for byte in stride(from: (part.bytes - 1) * 8, through: 0, by: -8) {
                    key.append(UInt8(truncatingIfNeeded: part.value >> UInt64(byte)))
                }
            }
            return key
        }
        switch self {
        case .descriptor(let id): return key(.descriptor, (UInt64(id.rawValue), 4))
        case .dropped(let id): return key(.dropped, (UInt64(id.rawValue), 4))
        case .indexFlags(let id, let index):
            return key(.indexFlags, (UInt64(id.rawValue), 4), (UInt64(index.rawValue), 2))
        case .session(let high, let low): return key(.session, (high, 8), (low, 8))
        case .ceiling: return key(.ceiling)
        case .appliedTerm: return key(.appliedTerm)
        case .appliedConfiguration: return key(.appliedConfiguration)
        case .obsolete: return key(.obsolete)
        case .recording(let scope): return key(.recording) + scope.name
        case .changeLosses: return key(.changeLosses)
        case .change(let position): return ChangeLog.key(position)
        case .staged(let id):
            return key(.staged, (id.sessionHigh, 8), (id.sessionLow, 8), (UInt64(bitPattern: id.transactionNumber), 8))
        case .stagedPart(let id, let part):
            let number = UInt64(bitPattern: id.transactionNumber)
            return key(.stagedPart, (id.sessionHigh, 8), (id.sessionLow, 8), (number, 8), (UInt64(part), 4))
        case .level: return key(.level)
        case .hasPieces: return key(.hasPieces)
        case .piece(let shipment, let offset): return key(.piece, (shipment.rawValue, 8), (UInt64(offset), 4))
        case .writeOrder: return key(.writeOrder)
        }
    }

    /// Whether a key lies in the system's space.
    @inline(__always)
    static func contains(_ key: ArraySlice<UInt8>) -> Bool {
        let start = key.startIndex
        return key.count >= 4 && key[start] | key[start + 1] | key[start + 2] | key[start + 3] == 0
    }

    /// - Returns: nil when the key is none of the system's, or of a kind that this program does not know.
    init?(_ key: ArraySlice<UInt8>) {
        guard key.count >= KeySpace.prefixBytes, Self.contains(key) else { return nil }
        func number(_ offset: Int, _ bytes: Int) -> UInt64 {
            key.dropFirst(offset).prefix(bytes).reduce(0) { $0 << 8 | UInt64($1) }
        }
        var transaction: SessionStamp {
            SessionStamp(
                sessionHigh: number(6, 8), sessionLow: number(14, 8),
                transactionNumber: Int64(bitPattern: number(22, 8)))
        }
        switch (Kind(rawValue: UInt16(number(4, 2))), key.count - KeySpace.prefixBytes) {
        case (.descriptor, 4): self = .descriptor(CollectionID(UInt32(number(6, 4))))
        case (.dropped, 4): self = .dropped(CollectionID(UInt32(number(6, 4))))
        case (.indexFlags, 6): self = .indexFlags(CollectionID(UInt32(number(6, 4))), IndexID(UInt16(number(10, 2))))
        case (.session, 16): self = .session(high: number(6, 8), low: number(14, 8))
        case (.ceiling, 0): self = .ceiling
        case (.appliedTerm, 0): self = .appliedTerm
        case (.appliedConfiguration, 0): self = .appliedConfiguration
        case (.obsolete, 0): self = .obsolete
        case (.recording, _): self = .recording(WatchScope(name: Array(key.dropFirst(KeySpace.prefixBytes))))
        case (.changeLosses, 0): self = .changeLosses
        case (.change, _):
            guard let position = ChangePosition(bytes: key.dropFirst(KeySpace.prefixBytes)) else { return nil }
            self = .change(position)
        case (.staged, 24): self = .staged(transaction)
        case (.stagedPart, 28): self = .stagedPart(transaction, UInt32(number(30, 4)))
        case (.level, 0): self = .level
        case (.hasPieces, 0): self = .hasPieces
        case (.piece, 12): self = .piece(Version(rawValue: number(6, 8)), offset: UInt32(number(14, 4)))
        case (.writeOrder, 0): self = .writeOrder
        default: return nil
        }
    }
}
