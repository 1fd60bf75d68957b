import ArgumentParser
import CairnClient
import CairnServer
import Foundation

/// `cairn route`: a router without data.
struct Route: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Run a router in front of a cluster.",
        discussion:
            "Any MongoDB driver may connect to it as to a node. It keeps no data and may be stopped at any time.")

    @Option(
        help: ArgumentHelp(
            "Nodes of the cluster: mongodb://HOST:PORT,HOST:PORT/ or HOST:PORT,HOST:PORT", valueName: "address"))
    var cluster = "127.0.0.1:27017"

    @Option(help: ArgumentHelp("Where clients connect.", valueName: "host:port"))
    var listen = "127.0.0.1:27016"

    @Option(
        help: ArgumentHelp(
            "A node's certificate and key for this machine; clients then have to use TLS.", valueName: "file"))
    var certificate: String?

    @Option(help: ArgumentHelp("The authority that goes with --certificate.", valueName: "file"))
    var authority: String?

    @Option(help: ArgumentHelp("Revocation lists and certificates that are refused.", valueName: "file"))
    var revoked: String?

    @Flag(help: "Listen beyond loopback without users or without TLS. CAIRN_SECURITY_OPEN=true says the same.")
    var open = false

    @Option(help: ArgumentHelp("The least severe level to log.", valueName: "level"))
    var logLevel = "info"

    func run() async throws {
        guard let endpoint = SocketEndpoint(parsing: listen) else {
            throw ValidationError("--listen: '\(listen)' is not HOST:PORT")
        }
        guard (certificate == nil) == (authority == nil) else {
            throw ValidationError("--certificate and --authority go together")
        }
        guard revoked == nil || certificate != nil else { throw ValidationError("--revoked needs --certificate") }
        let address = try ConnectionString.given(cluster)
        let isOpen = open || ProcessInfo.processInfo.environment["CAIRN_SECURITY_OPEN"]?.lowercased() == "true"
        guard isOpen || endpoint.isLoopback || certificate != nil && address.logsIn else {
            throw ValidationError(
                "--listen: \(endpoint) is beyond loopback, where a router has to require users and TLS; to close it, "
                    + "name a user with the role __system in --cluster, and pass --certificate and --authority; or say "
                    + "that you mean it with --open (security.open: CAIRN_SECURITY_OPEN=true)")
        }
        let logger = try Serve.logger(level: logLevel)
        let router = RouterNode(
            cluster: address, listening: endpoint,
            arguments: CommandLine.arguments.map(ConnectionString.redacted),
            logger: logger, certificate: certificate, authority: authority, revoked: revoked)
        do { try await Serve.run(router, logger: logger) } catch {
            logger.critical("the router ended", metadata: ["reason": "\(error)"])
            throw ExitCode(1)
        }
    }
}
