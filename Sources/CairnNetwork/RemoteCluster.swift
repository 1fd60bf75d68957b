import CairnProtocol
import CairnRouter
package import NIOCore

/// The cluster in front of which `cairn route` stands.
///
/// The client knows how to log in at nodes and call their groups, and the server knows how to serve drivers. The
/// executable hands the one to the other through this protocol, so that the server does not depend on the client.
package protocol RemoteCluster: Sendable {
    /// Whether connections to the nodes carry a user, whose rights a router must not lend to whoever reaches it.
    var logsIn: Bool { get }

    /// The layout that a router starts with.
    ///
    /// - Throws: when no node answers, or the user may not send requests straight to groups.
    func initialLayout(on eventLoop: any EventLoop) async throws -> ClusterLayout

    /// The layout and the level that the first node of `known` to answer has; nil when none answers.
    func poll(_ known: ClusterLayout, on eventLoop: any EventLoop) async -> (layout: ClusterLayout, level: Level?)?

    /// A gateway for the router of one event loop.
    ///
    /// - Parameter onUnknownNode: called when a request is to go to a node that the gateway's layout lacks.
    func gateway(
        layout: ClusterLayout, on eventLoop: any EventLoop, onUnknownNode: @escaping () -> Void
    ) -> any GroupGateway
}
