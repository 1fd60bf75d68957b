import CairnBSON
import CairnBase

/// Asks a group to commit its part of a transaction.
package struct CommitBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(participants: [GroupID], wallMilliseconds: Int64) {
        document = ["groups": Value(participants), "wall": .int64(wallMilliseconds)]
    }

    /// All groups that hold something of it.
    package var participants: [GroupID] { document["groups"]?.groups ?? [] }
    /// The router's clock.
    package var wallMilliseconds: UInt64 { UInt64(clamping: number("wall")) }
}

/// What one group knows of a transaction.
package enum TransactionOutcome: Equatable, Sendable {
    /// It has nothing of it, and never will.
    case aborted
    /// It is still writing the parts of a large one.
    case staging
    /// Its writes are in the log, and can take effect at that version or any later one.
    case staged(Version)
    /// Without a version when no group needs one any more.
    case committed(Version?)

    /// What holds for the whole, by the answers of all participants. Anybody who asks them comes to the same result.
    ///
    /// - Parameter answers: nil for a group that gave none.
    /// - Returns: ``aborted`` or ``committed(_:)``; nil when these answers do not tell.
    package static func decided(by answers: [TransactionOutcome?]) -> TransactionOutcome? {
        var staged: [Version] = []
        var isCommitted = false
        for answer in answers {
            switch answer {
            case .committed(let version?): return .committed(version)
            case .committed(nil): isCommitted = true
            case .staged(let version): staged.append(version)
            case .aborted, .staging, nil: break
            }
        }
        if isCommitted { return .committed(nil) }
        if answers.isEmpty || answers.contains(.aborted) { return .aborted }
        return staged.count == answers.count ? .committed(staged.max()) : nil
    }
}

/// The answer to ``GroupOperation/commit`` and ``GroupOperation/outcome``.
package struct OutcomeReply: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(_ outcome: TransactionOutcome, participants: [GroupID] = []) {
        let (state, version): (Value, Version?) =
            switch outcome {
            case .aborted: ("aborted", nil)
            case .staging: ("staging", nil)
            case .staged(let version): ("staged", version)
            case .committed(let version): ("committed", version)
            }
        let fields: Document = ["state": state, "groups": Value(participants)]
        document = version.map { fields.appending("version", Value(bitsOf: $0.rawValue)) } ?? fields
    }

    package var outcome: TransactionOutcome? {
        switch document["state"]?.stringValue {
        case "aborted": .aborted
        case "staging": .staging
        case "staged": version("version").map { .staged($0) }
        case "committed": .committed(version("version"))
        default: nil
        }
    }

    /// As the commit named them; none where the group has no record of that.
    package var participants: [GroupID] { document["groups"]?.groups ?? [] }
}

/// What was decided about a staged transaction.
package struct FinishBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(committedAt version: Version?) { document = ["version": Value(bitsOf: version?.rawValue ?? 0)] }

    /// Zero when it is aborted.
    package var version: Version? { version("version") }
}

/// What other groups have answered to ``GroupOperation/stagedHorizon``.
package struct ForgetBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(horizons: [(group: GroupID, version: Version)]) {
        let versions = horizons.map { Value(bitsOf: $0.version.rawValue) }
        document = ["groups": Value(horizons.map(\.group)), "versions": .array(BSONArray(versions))]
    }

    package var horizons: [GroupID: Version] {
        let versions = (document["versions"]?.asArray ?? []).map { Version(UInt64(bitPattern: $0.int64Exactly ?? 0)) }
        return Dictionary(zip(document["groups"]?.groups ?? [], versions), uniquingKeysWith: min)
    }
}

/// The open transactions that a router has in a group.
package struct KeepBody: OperationBody {
    package let document: Document

    package init(_ document: Document) { self.document = document }

    package init(_ ids: [SessionStamp]) {
        let words = ids.flatMap {
            [Value(bitsOf: $0.sessionHigh), Value(bitsOf: $0.sessionLow), .int64($0.transactionNumber)]
        }
        document = ["ids": .array(BSONArray(words))]
    }

    package var ids: [SessionStamp] {
        let words = (document["ids"]?.asArray ?? []).compactMap(\.int64Exactly)
        return stride(from: 0, to: words.count - 2, by: 3).map {
            SessionStamp(
                sessionHigh: UInt64(bitPattern: words[$0]), sessionLow: UInt64(bitPattern: words[$0 + 1]),
                transactionNumber: words[$0 + 2])
        }
    }
}

extension Value {
    package init(_ groups: [GroupID]) { self = .array(BSONArray(groups.map { .int64(Int64($0.rawValue)) })) }

    package var groups: [GroupID] {
        (asArray ?? []).compactMap { $0.int64Exactly.flatMap(UInt32.init(exactly:)).map { GroupID($0) } }
    }
}
