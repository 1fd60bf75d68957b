import ArgumentParser
import CairnBSON
import CairnClient
import Foundation

/// `cairn watch`: a change stream on the standard output.
struct Watch: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Print changes as they come, a line of JSON for each.",
        discussion: """
            Each line is an event as MongoDB's drivers get it, in extended JSON. Give --after the _id of the last line \
            that was dealt with, or that whole line, and no change is missed or comes twice. It goes on when nodes \
            fail, and ends when what it watches is dropped or renamed.
            """)

    @Argument(help: ArgumentHelp("DATABASE.COLLECTION, DATABASE, or '*' for all.", valueName: "namespace"))
    var namespace: String

    @OptionGroup var cluster: ClusterOption

    @Option(help: ArgumentHelp("Begin after this event. If it is empty, begin now.", valueName: "token"))
    var after: String?

    @Option(help: ArgumentHelp("Only events that this filter matches.", valueName: "json"))
    var match: String?

    @Flag(help: "Give updates with the document as it is when the event is read.")
    var fullDocument = false

    @Flag(help: "Tell of new collections, indexes and options too.")
    var expanded = false

    @OptionGroup var json: JSONOption

    func run() async throws {
        let options = ChangeOptions(
            pipeline: try match.map { [["$match": .document(try document($0, of: "--match"))]] } ?? [],
            fullDocument: fullDocument ? .updateLookup : nil, showsExpandedEvents: expanded)
        let token = try token()
        _ = try await cluster.layout()
        let client = try await CairnClient.connect(through: try .given(cluster.address))
        do throws(ClientError) {
            let changes = try await changes(of: client, after: token, options).opened()
            if token == nil, let start = changes.token { note("watching \(namespace) after \(start)") }
            for try await change in changes {
                let line = ExtendedJSON.string(from: change.event, format: json.format)
                // Unbuffered: whoever reads the pipe waits for it. When nobody does any more, the work is done.
                guard (try? FileHandle.standardOutput.write(contentsOf: Data((line + "\n").utf8))) != nil else {
                    guard errno == EPIPE else { throw ClientError(.closed, "the output cannot be written") }
                    break
                }
            }
        } catch {
            await client.close()
            throw NodeCommandFailure("\(error)")
        }
        await client.close()
    }

    private func changes(of client: CairnClient, after token: ResumeToken?, _ options: ChangeOptions) -> Changes<
        Document
    > {
        guard namespace != "*" else { return client.changes(resumingAfter: token, options) }
        let names = namespace.utf8.split(separator: UInt8(ascii: "."), maxSplits: 1, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        let database = client.database(names[0])
        guard names.count == 2 else { return database.changes(resumingAfter: token, options) }
        return database.collection(names[1]).changes(resumingAfter: token, options)
    }

    private func token() throws -> ResumeToken? {
        guard let text = after?.trimmingCharacters(in: .whitespacesAndNewlines), !text.isEmpty else { return nil }
        guard text.hasPrefix("{") else { return ResumeToken(text.trimmingCharacters(in: ["\""])) }
        let given = try document(text, of: "--after")
        guard let data = (given["_id"]?.asDocument ?? given)["_data"]?.stringValue else {
            throw ValidationError("--after: that is no event and no _id of one")
        }
        return ResumeToken(data)
    }

    private func document(_ text: String, of option: String) throws -> Document {
        do { return try ExtendedJSON.document(from: text) } catch { throw ValidationError("\(option): \(error)") }
    }

    private func note(_ text: String) { FileHandle.standardError.write(Data((text + "\n").utf8)) }
}
