import CairnSecurity
import Hummingbird

/// Keeps pages of other sites from using a browser to reach the HTTP port, which trusts its own machine.
///
/// Such a page names itself in `Origin`. Or it has its own name resolve to the node's address, and then that name is in
/// `Host` (DNS rebinding).
struct BrowserGuard<Context: RequestContext>: RouterMiddleware {
    let shared: NodeShared

    @concurrent func handle(
        _ request: Request, context: Context, next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        let authority = request.head.authority?.lowercased()
        if let origin = request.headers[.origin]?.lowercased(),
            !["http", "https"].contains(where: { origin == "\($0)://\(authority ?? "")" })
        {
            throw HTTPError(.forbidden, message: "a page of another origin may not ask this node")
        }
        // Probes tell strangers no secret, and load balancers ask them under names of their own.
        if let authority, !["/healthz", "/readyz"].contains(request.uri.path), !isOwn(Self.host(in: authority)) {
            throw HTTPError(
                .forbidden,
                message: "that host is not this node's; ask by its address, or by a name of its line or its certificate"
            )
        }
        return try await next(request, context)
    }

    private func isOwn(_ host: String) -> Bool {
        IPAddress(host) != nil || host == "localhost" || shared.configuration.hosts.contains { $0.lowercased() == host }
            || shared.tls.material?.own?.names(host) == true
    }

    /// Without the port, and without the brackets of IPv6.
    private static func host(in authority: String) -> String {
        String(authority.hasPrefix("[") ? authority.dropFirst().prefix { $0 != "]" } : authority.prefix { $0 != ":" })
    }
}
