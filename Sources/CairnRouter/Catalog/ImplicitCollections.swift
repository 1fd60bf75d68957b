import Synchronization

/// The collections that a write makes on its way, by a first insert or by `$out`, for whoever keeps an audit log.
package final class ImplicitCollections: Sendable {
    /// Those of the command at hand; nil where nobody wants to know.
    @TaskLocal package static var current: ImplicitCollections?

    private let made = Mutex<[String]>([])

    package init() {}

    /// Each as `database.collection`.
    package var names: [String] { made.withLock { $0 } }

    static func note(_ namespace: Namespace) { current?.made.withLock { $0.append("\(namespace)") } }
}
