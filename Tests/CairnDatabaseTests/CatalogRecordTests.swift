import CairnBSON
import CairnProtocol
import Testing

/// What the meta group's change log keeps of the catalog's entries.
@Suite struct CatalogRecordTests {
    private static func entry(_ options: Document) -> Document {
        ["_id": 100, "descriptor": ["name": "c", "options": .document(options), "indexes": []], "state": "ready"]
    }

    private let short = entry(["viewOn": "d"])
    private let long = entry(["validator": ["n": 1], "viewOn": "d", "pipeline": [["$limit": 1]], "comment": "c"])

    private func images(from old: Document?, to new: Document?, in id: CollectionID = .catalog) -> [Document?] {
        let collection = CollectionDescriptor(
            id: id, uuid: [UInt8](repeating: 0, count: 16), database: "db", name: "c",
            options: ["changeStreamPreAndPostImages": ["enabled": true]], chunks: [])
        let record = ChangeRecord(from: old, to: new, description: nil, in: collection)
        return [record.before, record.after]
    }

    @Test func F04_aRecordHasAnEntrysLongOptionsOnlyWhereTheyAreNew() {
        #expect(images(from: nil, to: long) == [nil, long])
        #expect(images(from: long, to: long) == [short, short])
        #expect(images(from: short, to: long) == [short, long])
        #expect(images(from: long, to: nil) == [short, nil])
    }

    @Test func aClientsDocumentThatLooksLikeAnEntryStaysWhole() {
        #expect(images(from: long, to: long, in: CollectionID(100)) == [long, long])
    }
}
