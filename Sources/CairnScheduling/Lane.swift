/// A queue within an event loop's backlog. Lanes are served in turn, so a request waits behind a burst only if that is
/// in its own lane.
package enum Lane: Hashable {
    /// Messages that have not been parsed: those of routing clients, and those that are too long to classify.
    case arrivals
    /// Messages that came behind another one of their connection.
    case pipelined
    /// Results of worker threads.
    case results
    /// Tasks of the node itself, and of long messages.
    case tasks
    /// Steps of TLS handshakes. Those that have begun have their own lane, so that some finish under a flood of new
    /// ones.
    case handshakes(haveBegun: Bool)
    /// Requests of one kind, by a hash of what they have in common. Kinds whose hashes collide merely share a lane.
    case requests(Int)

    /// Whether the lane's steps are alike, so that a new one has no reason to overtake them.
    var keepsOrder: Bool {
        switch self {
        case .handshakes, .requests: true
        case .arrivals, .pipelined, .results, .tasks: false
        }
    }
}
