import ArgumentParser
import CairnBSON
import CairnClient
import CairnProtocol
import CairnRouter
import Foundation
import NIOCore
import NIOPosix

/// Which cluster a command is about.
struct ClusterOption: ParsableArguments {
    @Argument(
        help: ArgumentHelp(
            "Any node of the cluster: HOST:PORT, or mongodb://USER@HOST:PORT/ to log in.", valueName: "address"))
    var address = "127.0.0.1:27017"

    /// The address for messages.
    var shown: String { ConnectionString.redacted(address) }

    /// The answer of the first node of the address that gives one.
    func ask(_ command: Document, in database: String = "admin") async throws -> Document {
        // The command may take its time. Whether a node is there at all is known sooner.
        _ = try await probe()
        let reply: Document
        do throws(ClientError) {
            reply = try await ClusterDiscovery.ask(
                try .given(address), command.appending("$db", .text(database)),
                on: MultiThreadedEventLoopGroup.singleton.next())
        } catch {
            throw NodeCommandFailure("\(error)")
        }
        guard reply["ok"]?.isTruthy == true else { throw try failure(reply) }
        return reply
    }

    func layout() async throws -> ClusterLayout {
        let reply = try await probe()
        guard let layout = ClusterLayout(document: reply) else { throw try failure(reply) }
        return layout
    }

    /// The layout, or a node's word that it requires a user.
    private func probe() async throws -> Document {
        let advice =
            "name the client address of a running node, the one that drivers connect to; if it requires TLS, add ?tlsCAFile=FILE"
        let (began, patience) = (ContinuousClock.now, TimeAmount.milliseconds(1_500))
        let reply: Document
        do throws(ClientError) {
            reply = try await ClusterDiscovery.ask(
                try .given(address), ["cairnLayout": 1, "$db": "admin"],
                on: MultiThreadedEventLoopGroup.singleton.next(), timeout: patience)
        } catch {
            guard error.code == .unreachable else { throw NodeCommandFailure("\(error)") }
            let wasSilent = ContinuousClock.now - began >= Duration(patience)
            let busy = wasSilent ? "if the node is only busy, try again; if not, " : ""
            throw NodeCommandFailure("\(error); \(busy)\(advice)")
        }
        guard ClusterLayout(document: reply) != nil || reply["codeName"] == "Unauthorized" else {
            throw NodeCommandFailure("what answered at \(shown) is no Cairn node; \(advice)")
        }
        return reply
    }

    private func failure(_ reply: Document) throws -> NodeCommandFailure {
        guard try reply["codeName"] != "Unauthorized" || ConnectionString.given(address).logsIn
        else {
            return NodeCommandFailure("the cluster requires a user: write mongodb://USER@HOST:PORT/")
        }
        return NodeCommandFailure(reply["errmsg"]?.stringValue ?? "the node refused: \(reply)")
    }

    func status() async throws -> ClusterStatus {
        _ = try await layout()
        return try await ClusterStatus.fetch(
            from: try .given(address), on: MultiThreadedEventLoopGroup.singleton.next())
    }

    /// Shows how many replicas the node still holds until there are none.
    func waitUntilEmpty(_ node: Int, _ patience: PatienceOption) async throws {
        let deadline = ContinuousClock.now + .seconds(patience.wait)
        var total = 0
        var last: Int?
        while true {
            let left = try? await ask(["cairnNodeGroups": 1, "node": .int64(Int64(node))])["groups"]?.asArray?.count
            if let left {
                total = max(total, left)
                if left != last {
                    report("node \(node): \(total - left) of \(total) replicas moved", done: total - left, of: total)
                }
                last = left
                if left == 0 { return }
            }
            guard ContinuousClock.now < deadline else {
                throw NodeCommandFailure(
                    "node \(node) still holds \(last.map { "\($0)" } ?? "an unknown number of") replicas after "
                        + "\(patience.wait) s; the move goes on, run the command again to watch it")
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    func report(_ text: String, done: Int, of total: Int) {
        if isatty(STDERR_FILENO) == 1, total > 0 {
            let filled = 30 * done / total
            let bar = String(repeating: "#", count: filled) + String(repeating: ".", count: 30 - filled)
            FileHandle.standardError.write(Data("\r[\(bar)] \(text)\(done == total ? "\n" : "")".utf8))
        } else {
            print(text)
        }
    }
}

/// Why a command about nodes was not carried out; the exit code is 1.
struct NodeCommandFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// How long a command waits for what it started.
struct PatienceOption: ParsableArguments {
    @Option(help: ArgumentHelp("Give up watching after this long; the move goes on.", valueName: "seconds"))
    var wait = 600
}
