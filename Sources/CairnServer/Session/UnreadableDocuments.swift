import CairnBSON
import CairnWire

/// Text that is not UTF-8 is the fault of its document alone: the others of an `insert` are stored.
enum UnreadableDocuments {
    /// - Returns: the message with an empty document in the place of each such one, and their errors by their places.
    static func parse(_ bytes: ArraySlice<UInt8>) throws(WireError) -> (OpMsg, [Int: QueryError]) {
        do throws(WireError) { return (try OpMsg(parsing: bytes), [:]) } catch {
            guard case .document(let problem) = error, problem.code == .invalidUTF8,
                let message = try? OpMsg(parsing: bytes, checksText: false), let sifted = sift(message)
            else { throw error }
            return sifted
        }
    }

    /// - Returns: nil when there is bad text anywhere else.
    private static func sift(_ message: OpMsg) -> (OpMsg, [Int: QueryError])? {
        guard message.body.first?.isNamed("insert") == true, message.sequences.allSatisfy({ $0.name == "documents" }),
            let body = try? Document(validating: message.body.removing("documents").bytes)
        else { return nil }
        var documents = message.sequences.first?.documents ?? []
        for value in message.body["documents"]?.asArray ?? [] {
            guard let document = value.asDocument else { return nil }
            documents.append(document)
        }
        var errors: [Int: QueryError] = [:]
        for place in documents.indices {
            do throws(BSONError) { _ = try Document(validating: documents[place].bytes) } catch {
                errors[place] = QueryError(.invalidBSON, "\(error)")
                documents[place] = Document()
            }
        }
        guard !errors.isEmpty else { return nil }
        return (
            OpMsg(flags: message.flags, body: body, sequences: [.init(name: "documents", documents: documents)]), errors
        )
    }
}
