import CairnBSON

/// The variables that an expression may name where it is being parsed.
///
/// What is known when a command is parsed (`$$NOW`, the command's `let`) becomes a constant in the compiled
/// expression. What `$let`, `$map` and their like bind gets a slot of the evaluation's frame.
struct VariableScope: Sendable {
    let context: QueryContext
    private var slots: [(name: String, slot: Int)] = []
    /// The slots that a frame needs for everything parsed so far in this scope.
    private(set) var slotCount = 0
    /// Constant expressions that were too much to be computed while they were parsed.
    var unfoldedCount = 0
    /// How deep the parser is in nested expressions.
    var depth = 0

    init(_ context: QueryContext) { self.context = context }

    enum Binding {
        case constant(Value?)
        /// What is known only when it is evaluated; see ``StoredFilter``.
        case late(@Sendable () -> Value)
        case root
        case slot(Int)
    }

    /// What a name after `$$` stands for, or nil when nothing has that name.
    func lookup(_ name: String) -> Binding? {
        if let bound = slots.last(where: { $0.name.hasBytes(of: name) }) { return .slot(bound.slot) }
        switch name {
        case "ROOT", "CURRENT": return .root
        case "REMOVE": return .constant(nil)
        case "NOW" where context.isOutsideCommand: return .late { .date(milliseconds: StoredFilter.nowMilliseconds) }
        case "CLUSTER_TIME" where context.isOutsideCommand:
            return .late { .timestamp(QueryContext(nowMilliseconds: StoredFilter.nowMilliseconds).timestamp) }
        case "USER_ROLES" where context.isOutsideCommand: return .late { .array(BSONArray()) }
        case "NOW": return .constant(.date(milliseconds: context.nowMilliseconds))
        case "CLUSTER_TIME":
            return .constant(context.variables.last { $0.name == name }?.value ?? .timestamp(context.timestamp))
        case "USER_ROLES": return .constant(context.variables.last { $0.name == name }?.value ?? .array(BSONArray()))
        default:
            // A stage binds undefined where what it took the value from is missing.
            return context.variables.last { $0.name.hasBytes(of: name) }.map { variable in
                if case .undefined = variable.value { .constant(nil) } else { .constant(variable.value) }
            }
        }
    }

    /// The slot of what `CURRENT` was bound to, if a user has done that.
    var current: Int? { slots.last { $0.name == "CURRENT" }?.slot }

    /// Binds a name until ``unbind(_:)`` and returns its slot. Slots are never shared, so that a frame may outlive a
    /// binding.
    mutating func bind(_ name: String) -> Int {
        slots.append((name, slotCount))
        slotCount += 1
        return slotCount - 1
    }

    mutating func unbind(_ count: Int) { slots.removeLast(count) }

    /// - Throws: code 9 for a name that a user may not bind.
    static func checkUserName(_ name: String) throws(QueryError) {
        guard let first = name.unicodeScalars.first else {
            throw QueryError(.failedToParse, "empty variable names are not allowed")
        }
        let isLower = first.value >= 97 && first.value <= 122 || first.value >= 128
        guard isLower || name == "CURRENT" else {
            throw QueryError(.failedToParse, "'\(name)' starts with an invalid character for a user variable name")
        }
        for scalar in name.unicodeScalars.dropFirst() {
            let isFine = !scalar.isASCII || scalar == "_" || UInt8(ascii: scalar).isASCIILetterOrDigit
            guard isFine else {
                throw QueryError(
                    .failedToParse, "'\(name)' contains an invalid character for a variable name: '\(scalar)'")
            }
        }
    }
}
