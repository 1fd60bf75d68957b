import CairnBSON
import CairnProtocol
import CairnQuery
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

    /// The same, the cluster's level, and whether the address's user may send requests straight to the groups.
    package static func entrance(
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
        return (layout, level(in: reply), reply["mayRoute"]?.isTruthy ?? true)
    }

    /// The layout that the first node to answer has, if it is newer than what is known.
    public static func layout(
        newerThan known: ClusterLayout, on eventLoop: any EventLoop
    ) async -> ClusterLayout? {
        await layout(newerThan: known, credentials: nil, on: eventLoop)
    }

    package static func layout(
        newerThan known: ClusterLayout, credentials: Credentials?, on eventLoop: any EventLoop
    ) async -> ClusterLayout? {
        for node in known.nodes {
            guard let address = try? ConnectionString(node: node.clientAddress, as: credentials),
                let found = try? await layout(from: address, on: eventLoop)
            else { continue }
            return found.version > known.version ? found : nil
        }
        return nil
    }

    /// The cluster's level, as the first node to answer knows it; nil for one that names none.
    package static func level(
        of layout: ClusterLayout, credentials: Credentials?, on eventLoop: any EventLoop
    ) async -> Level? {
        for node in layout.nodes {
            guard let address = try? ConnectionString(node: node.clientAddress, as: credentials),
                let reply = try? await ask(
                    address, ["cairnLayout": 1, "$db": "admin"], on: eventLoop, timeout: layoutWithin)
            else { continue }
            return level(in: reply)
        }
        return nil
    }

    private static func level(in reply: Document) -> Level? {
        reply["level"]?.int64Exactly.flatMap(UInt16.init(exactly:)).map(Level.init)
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
