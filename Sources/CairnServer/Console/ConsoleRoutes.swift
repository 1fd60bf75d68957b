import CairnBSON
import CairnBase
import CairnScheduling
import CairnSecurity
import HTTPTypes
import Hummingbird
import NIOCore
import NIOSSL

/// The console's paths. A `GET` changes nothing, and ``BrowserGuard`` refuses a `POST` from any other origin.
struct ConsoleRoutes: Sendable {
    private typealias Context = AdminEndpoint.Context

    private static let formBytesMax = 4 << 20
    private static let policy =
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; "
        + "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

    private let loops: [NodeLoop]
    private let sessions: ConsoleSessions
    /// Browsers keep cookies by hosts and not by ports, and nodes may share a host.
    private let cookie: String

    init(_ node: Node) {
        (loops, sessions) = (node.loops, ConsoleSessions(node.shared.users))
        cookie = "cairn-\(node.shared.configuration.address.http.port)"
    }

    func viewer(of request: Request, _ context: AdminEndpoint.Context) -> Viewer {
        Viewer(
            loops: loops, channel: context.channel,
            account: request.cookies[cookie].flatMap { sessions.account(of: $0.value) })
    }

    func add(to router: Router<AdminEndpoint.Context>) {
        for (path, type, text) in ConsoleAssets.all {
            router.get(RouterPath(path)) { _, _ in Self.response(text, type: type) }
        }
        router.get("/") { request, context in
            let viewer = viewer(of: request, context)
            guard viewer.isKnown || viewer.account != nil else {
                return await loginPage(for: viewer, status: .forbidden)
            }
            return Self.response(await OverviewPage(viewer: viewer).render().html(for: viewer))
        }
        router.get("/database") { request, context in await browse(request, context) { await $0.collections() } }
        router.get("/collection") { request, context in await browse(request, context) { await $0.documents() } }
        router.get("/document") { request, context in await browse(request, context) { await $0.editor(saves: false) } }
        router.post("/document") { request, context in
            let viewer = viewer(of: request, context)
            guard viewer.mayBrowse else { return await loginPage(for: viewer, status: .forbidden) }
            let pages = DataPages(viewer, try await Self.form(of: request, bytesMax: Self.formBytesMax))
            return Self.response(await pages.editor(saves: true).html(for: viewer))
        }
        router.post("/end-operation") { request, context in try await endOperation(request, context) }
        router.get("/login") { request, context in await loginPage(for: viewer(of: request, context), status: .ok) }
        router.post("/login") { request, context in try await logIn(request, context) }
        router.post("/logout") { request, _ in
            if let token = request.cookies[cookie]?.value { sessions.end(token) }
            return Self.goingHome(setting: "\(cookie)=; Max-Age=0; Path=/")
        }
    }

    private func browse(_ request: Request, _ context: Context, _ page: (DataPages) async -> ConsolePage) async
        -> Response
    {
        let viewer = viewer(of: request, context)
        guard viewer.mayBrowse else { return await loginPage(for: viewer, status: .forbidden) }
        // Another site could make a browser run queries, and time them. Its links take a click here.
        let site = HTTPField.Name("sec-fetch-site").flatMap { request.headers[$0] }
        guard [nil, "none", "same-origin"].contains(site) else {
            let link = ConsolePage.link(request.uri.path, ConsolePage.fields(in: request.uri.query ?? ""))
            let page = ConsolePage(.foreignLink, title: "a link", ["link": "/" + link.drop { $0 == "/" }])
            return Self.response(page.html(for: viewer), status: .forbidden)
        }
        return Self.response(
            await page(DataPages(viewer, ConsolePage.fields(in: request.uri.query ?? ""))).html(for: viewer))
    }

    private func endOperation(_ request: Request, _ context: Context) async throws -> Response {
        let viewer = viewer(of: request, context)
        guard viewer.may(.killop) else {
            throw HTTPError(.forbidden, message: "ending an operation takes the right killop")
        }
        let form = try await Self.form(of: request, bytesMax: 256)
        guard let node = form["node"].flatMap({ UInt64($0) }), let number = form["number"].flatMap({ Int32($0) }) else {
            throw HTTPError(.badRequest, message: "name a node and an operation by their numbers")
        }
        await viewer.shared.audit?.add(
            AuditEvent(
                kind: .server, action: "killOp", user: viewer.account?.name, client: viewer.address, namespace: "admin",
                result: 0))
        guard await NodeOverview.ask([NodeID(rawValue: node)], ["kill": .int32(number)], from: loops)[0] != nil else {
            throw HTTPError(.serviceUnavailable, message: "node \(node) does not answer")
        }
        return Self.goingHome()
    }

    // MARK: - Logging in

    /// Whether a password could come from there without others reading it.
    private func takesPassword(from viewer: Viewer) async -> (isSafe: Bool, usesTLS: Bool) {
        let usesTLS = (try? await viewer.channel.nioSSL_tlsVersion().get()) != nil
        return (usesTLS || viewer.channel.isLocal, usesTLS)
    }

    private func loginPage(for viewer: Viewer, status: HTTPResponse.Status, failure: String? = nil) async -> Response {
        let hasUsers = viewer.shared.users.mode != .off
        var context: [String: Any] = ["hasUsers": hasUsers, "isSafe": await takesPassword(from: viewer).isSafe]
        context["failure"] = failure
        return Self.response(ConsolePage(.login, title: "log in", context).html(for: viewer), status: status)
    }

    private func logIn(_ request: Request, _ context: Context) async throws -> Response {
        let viewer = viewer(of: request, context)
        let (isSafe, usesTLS) = await takesPassword(from: viewer)
        guard isSafe, viewer.shared.users.mode != .off else { return await loginPage(for: viewer, status: .forbidden) }
        let form = try await Self.form(of: request, bytesMax: Login.strangerBytesMax)
        let name = Name(BSONString(form["user"] ?? ""), in: BSONString(String((form["db"] ?? "admin").prefix(63))))
        do throws(QueryError) {
            let token = try await sessions.logIn(name, password: form["password"] ?? "", as: viewer)
            return Self.goingHome(
                setting: "\(cookie)=\(token); Path=/; HttpOnly; SameSite=Strict\(usesTLS ? "; Secure" : "")")
        } catch { return await loginPage(for: viewer, status: .forbidden, failure: error.message) }
    }

    // MARK: - HTTP

    private static func form(of request: Request, bytesMax: Int) async throws -> [String: String] {
        ConsolePage.fields(in: String(buffer: try await request.body.collect(upTo: bytesMax)))
    }

    private static func goingHome(setting cookie: String? = nil) -> Response {
        var response = Response.redirect(to: "/")
        response.headers[.setCookie] = cookie
        return response
    }

    private static func response(_ text: String, type: String = "text/html", status: HTTPResponse.Status = .ok)
        -> Response
    {
        var headers: HTTPFields = [
            .contentType: "\(type); charset=utf-8", .contentSecurityPolicy: policy, .cacheControl: "no-store",
            .xContentTypeOptions: "nosniff",
        ]
        // Addresses have filters in them. Under `no-referrer` a browser would withhold the origin of a form too.
        if let name = HTTPField.Name("referrer-policy") { headers[name] = "same-origin" }
        return Response(status: status, headers: headers, body: .init(byteBuffer: ByteBuffer(string: text)))
    }
}
