import CairnBSON
import CairnSharding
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
        let reply = try await ask(address, ["cairnLayout": 1, "$db": "admin"], on: eventLoop, timeout: layoutWithin)
        guard let layout = ClusterLayout(document: reply) else {
            throw ClientError(.malformedAnswer, "what answered is no Cairn node", reply: reply)
        }
        return layout
    }

    /// The layout that the first node to answer has, if it is newer than what is known.
    public static func layout(
        newerThan known: ClusterLayout, on eventLoop: any EventLoop
    ) async -> ClusterLayout? {
        for node in known.nodes {
            guard let address = try? ConnectionString(node.clientAddress),
                let found = try? await layout(from: address, on: eventLoop)
            else { continue }
            return found.version > known.version ? found : nil
        }
        return nil
    }

    /// The first of these hosts that answers a ping.
    static func firstAlive(
        of addresses: [String], on eventLoop: any EventLoop
    ) async throws(ClientError) -> ConnectionString {
        var failure = ClientError(.unreachable, "no node is known")
        for address in addresses {
            do throws(ClientError) {
                let host = try ConnectionString(address)
                _ = try await ask(host, ["ping": 1, "$db": "admin"], on: eventLoop, timeout: layoutWithin)
                return host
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
            do throws(ConnectionError) {
                let connection = try await WireConnection.connect(
                    host: host, port: port, on: eventLoop, timeout: min(timeout ?? layoutWithin, layoutWithin))
                let answer: Result<Document, ConnectionError>
                do throws(ConnectionError) {
                    answer = .success(try await connection.call(command, timeout: timeout))
                } catch {
                    answer = .failure(error)
                }
                await connection.close()
                return try answer.get()
            } catch {
                reasons.append("\(error)")
            }
        }
        throw ClientError(.unreachable, "no node answered: \(reasons.joined(separator: "; "))")
    }
}
