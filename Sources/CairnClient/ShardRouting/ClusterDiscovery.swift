import CairnBSON
import CairnNetwork
import CairnProtocol
import CairnRouter
import NIOCore

/// Asks nodes of a cluster what the cluster consists of.
public enum ClusterDiscovery {
    /// A node answers from memory. One that has not after so long was stopped, or cut off with the connection still there.
    private static let layoutWithin = TimeAmount.seconds(2)

    /// The layout, from the first host that answers.
    ///
    /// - Throws: ``ClientError`` with code `unreachable` that says what each host answered.
    public static func layout(from address: ConnectionString, on eventLoop: any EventLoop) async throws(ClientError)
        -> ClusterLayout
    {
        try await entrance(address, on: eventLoop).layout
    }

    /// The layout, the cluster's level, and whether the address's user may send requests straight to the groups.
    static func entrance(
        _ address: ConnectionString, on eventLoop: any EventLoop
    ) async throws(ClientError) -> (layout: ClusterLayout, level: Level?, mayRoute: Bool) {
        let reply = try await ask(address, ["cairnLayout": 1, "$db": "admin"], on: eventLoop, timeout: layoutWithin)
        guard reply["code"] != .int32(ErrorCode.unauthorized.rawValue) else {
            throw ClientError(
                .server, "the cluster requires a user: write mongodb://USER@HOST:PORT/",
                serverCode: ErrorCode.unauthorized.rawValue, reply: reply)
        }
        guard let layout = ClusterLayout(document: reply) else {
            throw ClientError(.malformedAnswer, "what answered is no Cairn node", reply: reply)
        }
        let level = reply["level"]?.int64Exactly.flatMap(UInt16.init(exactly:)).map(Level.init)
        return (layout, level, reply["mayRoute"]?.isTruthy ?? true)
    }

    /// The layout and the level that the first node of `known` to answer has; nil when none answers.
    static func poll(
        _ known: ClusterLayout, as credentials: Credentials?, on eventLoop: any EventLoop
    ) async -> (layout: ClusterLayout, level: Level?)? {
        for node in known.nodes {
            if let found = try? await entrance(
                ConnectionString(node: node.clientAddress, as: credentials), on: eventLoop)
            {
                return (found.layout, found.level)
            }
        }
        return nil
    }

    /// The first of these hosts that answers a ping.
    static func firstAlive(
        of addresses: [String], as credentials: Credentials? = nil, on eventLoop: any EventLoop
    ) async throws(ClientError) -> ConnectionString {
        var failure = ClientError(.unreachable, "no node is known")
        for address in addresses {
            do throws(ClientError) {
                // A sign of life needs no login.
                let host = try ConnectionString(node: address, as: Credentials(tls: credentials?.tls))
                _ = try await ask(host, ["ping": 1, "$db": "admin"], on: eventLoop, timeout: layoutWithin)
                return try ConnectionString(node: address, as: credentials)
            } catch {
                failure = error
            }
        }
        throw failure
    }

    /// A connection to the first host that takes one, logged in as the address says.
    package static func connect(
        to address: ConnectionString, on eventLoop: any EventLoop
    ) async throws(ClientError) -> WireConnection {
        var reasons: [String] = []
        for (host, port) in address.hosts {
            do throws(ClientError) {
                return try await WireConnection.open(host: host, port: port, as: address.credentials, on: eventLoop)
            } catch  where error.code == .unreachable {
                reasons.append(error.message)
            }
        }
        throw ClientError(.unreachable, "no node answered: \(reasons.joined(separator: "; "))")
    }

    /// Sends one command to the first host that answers.
    ///
    /// - Parameter timeout: how long a host may take before the next one is asked; nil, which is for commands that must not
    ///   be carried out twice, means until the connection is lost.
    public static func ask(
        _ address: ConnectionString, _ command: Document, on eventLoop: any EventLoop, timeout: TimeAmount? = nil
    ) async throws(ClientError) -> Document {
        var reasons: [String] = []
        for (host, port) in address.hosts {
            let connection: WireConnection
            do throws(ClientError) {
                connection = try await WireConnection.open(
                    host: host, port: port, as: address.credentials, on: eventLoop,
                    timeout: min(timeout ?? layoutWithin, layoutWithin))
            } catch  where error.code == .unreachable {
                reasons.append(error.message)
                continue
            }
            do throws(ConnectionError) {
                let reply = try await connection.call(command, timeout: timeout)
                await connection.close()
                return reply
            } catch {
                await connection.close()
                reasons.append("\(error)")
            }
        }
        throw ClientError(.unreachable, "no node answered: \(reasons.joined(separator: "; "))")
    }
}

extension ConnectionString: RemoteCluster {
    package var logsIn: Bool { credentials?.login != nil }

    package func initialLayout(on eventLoop: any EventLoop) async throws -> ClusterLayout {
        let (layout, _, mayRoute) = try await ClusterDiscovery.entrance(self, on: eventLoop)
        guard mayRoute else {
            throw ClientError(.server, "a router's user needs the role __system of the database admin")
        }
        return layout
    }

    package func poll(
        _ known: ClusterLayout, on eventLoop: any EventLoop
    ) async -> (layout: ClusterLayout, level: Level?)? {
        await ClusterDiscovery.poll(known, as: credentials, on: eventLoop)
    }

    package func gateway(
        layout: ClusterLayout, on eventLoop: any EventLoop, onUnknownNode: @escaping () -> Void
    ) -> any GroupGateway {
        ClusterGateway(layout: layout, credentials: credentials, eventLoop: eventLoop, onUnknownNode: onUnknownNode)
    }
}
