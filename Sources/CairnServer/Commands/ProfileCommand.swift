import CairnBSON
import CairnQuery
import CairnRouter
import CairnSecurity

/// `profile`: what of a database's operations this node writes down.
enum ProfileCommand {
    /// Who may read the profile may also ask for the level.
    private static let access = Access.rule { demand in
        let onlyAsks =
            demand.argument?.int64Exactly == -1
            && ["slowms", "sampleRate", "filter"].allSatisfy { demand.body[$0] == nil }
        return demand.rights.allow([.enableProfiler], on: demand.database)
            || onlyAsks && demand.isAllowed([.find], on: "system.profile")
    }

    static var all: [Command] {
        [
            .local(
                CommandSpecification(
                    [
                        DeclaredField("profile", .number), DeclaredField("slowms", .number),
                        DeclaredField("sampleRate", .number), DeclaredField("filter"),
                    ],
                    help: "sets or reads what this node writes down of a database's operations", effect: .administers,
                    access: access, traits: [.unprofiled])
            ) {
                try await profile($0, $1)
            }
        ]
    }

    private static func profile(_ invocation: Invocation, _ node: isolated NodeLoop) async throws -> Document {
        guard let level = invocation.argument?.int64Exactly, (-1...2).contains(level) else {
            throw QueryError(.badValue, "profile takes a level of 0, 1 or 2, or -1 to read what is set")
        }
        var change = Profiler.Change()
        if level >= 0 { change.level = Int(level) }
        if let value = invocation.body["slowms"], !value.isNullish {
            guard let slow = value.int64Exactly, (-1...Int64(Int32.max)).contains(slow) else {
                throw QueryError(.badValue, "'slowms' must be a number of milliseconds")
            }
            change.slowMilliseconds = slow
        }
        if let value = invocation.body["sampleRate"], !value.isNullish {
            guard let rate = value.numericDouble, (0...1).contains(rate) else {
                throw QueryError(.badValue, "'sampleRate' must be between 0.0 and 1.0 inclusive")
            }
            change.sampleRate = rate
        }
        switch invocation.body["filter"] {
        case nil, .null?, .undefined?: break
        case .string(let text)? where text == "unset": change.filter = .unset
        case .document(let source)?:
            let filter = StoredFilter(source)
            if source.byteCount > StoredFilter.shortBytesMax { try await node.router.offload { filter.prepare() } }
            if let mistake = filter.knownMistake { throw mistake }
            change.filter = .set(filter)
        default: throw QueryError(.badValue, "Expected an object, or the string 'unset'.")
        }
        return try node.shared.profiler.apply(change, to: invocation.database)
    }
}
