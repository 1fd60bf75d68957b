import CairnBSON
import CairnClient
import CairnTransfer
import NIOCore
import NIOPosix

/// A Cairn cluster, through the routers of its nodes. It goes on at another node when one fails.
struct ClusterRunner: CommandRunner {
    private let client: CairnClient

    /// Connects, calls `body`, and disconnects.
    static func open<Result>(_ cluster: ClusterOption, _ body: (ClusterRunner) async throws -> Result) async throws
        -> Result
    {
        // It says best what is wrong with an address.
        _ = try await cluster.layout()
        let client = try await CairnClient.connect(through: try .given(cluster.address), asDriver: true)
        do {
            let result = try await body(ClusterRunner(client: client))
            await client.close()
            return result
        } catch {
            await client.close()
            throw error
        }
    }

    func reply(to command: Document, sequences: Sequences, in database: String) async throws -> Document {
        do { return try await client.run(command, sequences: sequences, in: database) } catch {
            if let reply = error.reply { return reply }
            throw error.code == .unreachable ? QueryError(.hostUnreachable, error.message) : error
        }
    }
}

/// The primary of a MongoDB replica set, or one of the routers of a sharded cluster.
actor MongoRunner: CommandRunner {
    private static let notPrimary: Set<Int> = [91, 189, 10_107, 11_600, 11_602, 13_435, 13_436]
    /// Longer than any command of a migration takes; a server that is silent for so long is given up.
    private static let timeout = TimeAmount.minutes(2)

    private let address: ConnectionString
    /// Those of the address, and the members that they have named.
    private var hosts: [String]
    private var connection: WireConnection?
    /// The signed time that a server has told last. With it another one accepts a read that is to be after that.
    private var clusterTime: Value?

    init(_ text: String) async throws {
        guard !text.hasPrefix("mongodb+srv://") else {
            throw NodeCommandFailure("--from: mongodb+srv:// is not supported; list the hosts, and add ?tls=true")
        }
        address = try .given(text)
        hosts = address.hosts.map { $0.host.contains(":") ? "[\($0.host)]:\($0.port)" : "\($0.host):\($0.port)" }
        // At once, so that a wrong address is not taken for a failover and waited for.
        connection = try await connect()
    }

    func reply(to command: Document, sequences: Sequences, in database: String) async throws -> Document {
        let server = if let connection { connection } else { try await connect() }
        connection = server
        var body = command.appending("$db", .text(database))
        if let clusterTime { body.append("$clusterTime", clusterTime) }
        do {
            let reply = try await server.call(body, timeout: Self.timeout)
            clusterTime = reply["$clusterTime"]?.compacted() ?? clusterTime
            if Self.notPrimary.contains(reply["code"]?.intExactly ?? 0) { await connection.take()?.close() }
            return reply
        } catch {
            await connection.take()?.close()
            throw QueryError(.hostUnreachable, "MongoDB: \(error)")
        }
    }

    private func connect() async throws -> WireConnection {
        var reasons: [String] = []
        var place = 0
        while place < hosts.count {
            defer { place += 1 }
            do throws(ClientError) {
                let host = try ConnectionString(node: hosts[place], as: address.credentials)
                let server = try await ClusterDiscovery.connect(
                    to: host, on: MultiThreadedEventLoopGroup.singleton.next())
                let hello = try? await server.call(["isMaster": 1, "$db": "admin"], timeout: .seconds(10))
                hosts += (hello?["hosts"]?.asArray ?? []).compactMap(\.stringValue).filter { !hosts.contains($0) }
                if hello?["ismaster"]?.isTruthy == true { return server }
                await server.close()
                reasons.append("\(hosts[place]) is no primary")
            } catch {
                guard error.code == .unreachable else { throw error }
                reasons.append(error.message)
            }
        }
        throw QueryError(.hostUnreachable, "no primary of MongoDB answers: \(reasons.joined(separator: "; "))")
    }
}
