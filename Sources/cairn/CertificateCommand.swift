import ArgumentParser
import CairnBSON
import CairnCertificates
import CairnClient
import Foundation
import NIOPosix

/// `cairn cert`: the certificates of a cluster with an authority of its own.
struct CertificateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cert", abstract: "Make certificates for TLS, look at them, and have nodes read them anew.",
        subcommands: [MakeAuthority.self, MakeNode.self, MakeClient.self, Show.self, Reload.self])

    struct MakeAuthority: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "ca", abstract: "Make an authority: ca.pem for all nodes and clients, and ca.key to keep safe."
        )
        @OptionGroup var folder: CertificateFolder
        @Option(help: "The organisation in all subjects.") var organization = "Cairn"
        @Option(help: "How long it holds.") var days = 3_650

        func run() throws {
            for file in [folder.path("ca.pem"), folder.path("ca.key")]
            where FileManager.default.fileExists(atPath: file) {
                throw CertificateError(
                    "\(file) is there already, and its certificates depend on it; name another --dir")
            }
            let authority = try Authority(organization: organization, until: try CertificateFolder.end(after: days))
            try folder.write(try authority.keyText(), to: "ca.key")
            try folder.write(try authority.certificateText(), to: "ca.pem", mode: 0o644)
            try Show.describe(folder.path("ca.pem"))
        }
    }

    struct MakeNode: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "node",
            abstract: "Make a node's certificate and key, in node-HOST.pem. It replaces one that is there.")
        @Argument(
            help: ArgumentHelp("Each name and address by which clients and peers reach the node.", valueName: "host"))
        var hosts: [String]
        @OptionGroup var folder: CertificateFolder
        @Option(help: "How long it holds.") var days = 730

        func run() throws { try folder.issue(to: .node(hosts: hosts), in: "node-\(hosts[0]).pem", days: days) }
    }

    struct MakeClient: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "client", abstract: "Make a user's certificate and key, in client-USER.pem.",
            discussion: "Its subject is the name of a user of the database $external, which 'cairn user add' makes.")
        @Argument(help: "The user's name.") var user: String
        @OptionGroup var folder: CertificateFolder
        @Option(help: "How long it holds.") var days = 730

        func run() throws {
            guard (1...64).contains(user.count), !user.contains("/") else {
                throw ValidationError("a name in a certificate has 1 to 64 characters, and no slash")
            }
            try folder.issue(to: .user(user), in: "client-\(user).pem", days: days)
        }
    }

    struct Show: ParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Say what a file in PEM holds, and until when.")
        @Argument(help: "The file.") var file: String

        func run() throws { try Self.describe(file) }

        static func describe(_ file: String) throws {
            let pem = try PEM(file: file)
            let (certificates, lists) = (try CertificateFacts.all(in: pem), pem.blocks("X509 CRL").count)
            guard !certificates.isEmpty || lists > 0 || pem.privateKey != nil else {
                throw CertificateError("\(file) holds no certificate, key or revocation list in PEM")
            }
            print(file)
            for facts in certificates {
                let kind =
                    facts.isAuthority
                    ? "an authority" : facts.canNameNode ? "a node" : facts.mayServe ? "a server" : "a client"
                let days = Int((facts.ends.timeIntervalSinceNow / 86_400).rounded(.up))
                print("  the certificate of \(kind): \(facts.subject)")
                if !facts.hosts.isEmpty { print("    for \(facts.hosts.joined(separator: ", "))") }
                print("    signed by \(facts.issuer), number \(facts.serialNumber)")
                print("    until \(facts.ends.ISO8601Format()), \(days > 0 ? "in \(days) days" : "which is past")")
            }
            if lists > 0 { print("  a revocation list") }
            if pem.privateKey != nil { print("  a private key") }
        }
    }

    struct Reload: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Have every node read its files for TLS now, and say whether it has taken them.",
            discussion: "A node also does that by itself, two seconds after a file has changed.")
        @OptionGroup var cluster: ClusterOption

        func run() async throws {
            var hasFailed = false
            for node in try await cluster.layout().nodes {
                let problem: String?
                do throws(ClientError) {
                    let address = try ConnectionString(
                        node: node.clientAddress, as: ConnectionString.given(cluster.address).credentials)
                    problem = try await ClusterDiscovery.ask(
                        address, ["rotateCertificates": 1, "$db": "admin"],
                        on: MultiThreadedEventLoopGroup.singleton.next(), timeout: .seconds(10))["errmsg"]?.stringValue
                } catch {
                    problem = "\(error)"
                }
                print("node \(node.id.rawValue): \(problem ?? "has read its files")")
                hasFailed = hasFailed || problem != nil
            }
            if hasFailed { throw ExitCode(1) }
        }
    }
}

struct CertificateFolder: ParsableArguments {
    @Option(help: ArgumentHelp("The folder of the authority and its certificates.", valueName: "dir")) var dir = "certs"

    func path(_ name: String) -> String { "\(dir)/\(name)" }

    static func end(after days: Int) throws -> Date {
        guard (1...36_500).contains(days) else { throw ValidationError("--days is 1 to 36500") }
        return Date() + TimeInterval(days) * 86_400
    }

    func issue(to holder: Authority.Holder, in name: String, days: Int) throws {
        guard FileManager.default.fileExists(atPath: path("ca.key")) else {
            throw CertificateError("there is no \(path("ca.key")); make it with 'cairn cert ca', or name its --dir")
        }
        let authority = try Authority(certificate: try PEM(file: path("ca.pem")), key: try PEM(file: path("ca.key")))
        try write(try authority.issue(to: holder, until: try Self.end(after: days)), to: name)
        try CertificateCommand.Show.describe(path(name))
    }

    /// Whole or not at all: a node may read the file at any moment.
    func write(_ text: String, to name: String, mode: mode_t = 0o600) throws {
        // From its first byte on, nobody else can read a key.
        umask(0o077)
        try FileManager.default.createDirectory(atPath: dir, withIntermediateDirectories: true)
        try Data(text.utf8).write(to: URL(fileURLWithPath: path(name)), options: .atomic)
        try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: path(name))
    }
}
