import CairnBSON
import CairnProtocol
import Testing

@testable import CairnDatabase

/// Collections whose records are by birth.
@Suite struct BirthTests {
    @Test func documentsWithEqualBirthsAreAllKept() throws {
        let group = try TestGroup()
        try group.start([.on(1, ["a": 1])])
        let births = BirthList([7, 3, 7, 3].map { Birth($0) })
        let documents: [Document] = ["z", "y", "b", "a"].map { ["_id": $0, "a": 1] }
        var request = group.request(.insert, WriteBody(births: births).document)
        request.documents = documents
        try group.run(request)
        try group.insert(["_id": "0", "a": 1])
        for filter in [[:], ["a": 1]] as [Document] {
            #expect(try group.find(filter).map { $0["_id"] } == ["a", "y", "b", "z", "0"])
        }
        try group.validate()
    }

    /// Such a router writes the fields that it knows, and the options as they are.
    @Test func theLayoutOutlastsARouterOfLevelSix() throws {
        let descriptor = try TestGroup().descriptor
        let known: [BSONString] = [
            "_id", "uuid", "db", "name", "epoch", "options", "indexes", "nextIndexID", "shardKey", "placement",
            "chunks",
        ]
        let rewritten = descriptor.document.keeping(known)
        #expect(try CollectionDescriptor(rewritten) == descriptor)
        let copy = try CollectionDescriptor(rewritten.appending("clustered", true))
        #expect(copy.layout == .byID && copy.options.isEmpty)
    }

    @Test func aKeySaysItsBirth() {
        let entry = KeySpace.idKey(CollectionID(3), id: "x", layout: .byBirth)
        let record = KeySpace.recordKey(ofIDEntry: entry[...], birth: Birth(42))
        #expect(KeySpace.idKey(of: record) == entry)
        #expect(KeyDescription.text(of: record[...]) == "collection 3 birth 42 _id \"x\"")
        #expect(KeyDescription.text(of: entry[...]) == "collection 3 birth of _id \"x\"")
    }
}
