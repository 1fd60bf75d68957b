import CairnBSON
import CairnProtocol

/// What a node says of itself beside its layout, in the field `caller` of a ``LinkFrameKind/layout`` frame:
/// `{run, generation, protections}`. Releases before ``Level/safeguards`` pass the field over.
struct Introduction: Hashable, Sendable {
    static let field = "caller"

    /// Drawn when the process began.
    var run: UInt64
    /// Of its data folder; see ``GenerationWatch``.
    var generation: Int64
    var protections: Set<Protection>

    var document: Document {
        [
            "run": .int64(Int64(bitPattern: run)), "generation": .int64(generation),
            "protections": protections.value,
        ]
    }
}

extension Introduction {
    /// Reads what ``document`` wrote.
    init?(document: Document) {
        guard let run = document["run"]?.int64Exactly, let generation = document["generation"]?.int64Exactly else {
            return nil
        }
        self.init(
            run: UInt64(bitPattern: run), generation: generation, protections: Set(named: document["protections"]))
    }
}
