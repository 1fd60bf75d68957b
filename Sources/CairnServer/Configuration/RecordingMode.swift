/// Whose changes groups record for streams: `change-streams.record`.
public enum RecordingMode: String, Sendable {
    /// Those of what somebody watches, or has watched lately.
    case watched
    /// All, so that any stream can begin as far back as they are kept.
    case always

    init(parsing word: String) throws(ConfigurationError) {
        guard let mode = RecordingMode(rawValue: word) else {
            throw ConfigurationError(
                key: "change-streams.record", problem: "'\(word)' is not known", fix: "write watched or always")
        }
        self = mode
    }
}
