import CairnBSON
import CairnBase
import CairnFiles
import CairnTestSupport
import Foundation
import Testing

@testable import CairnTransfer

/// The stored form of backups, in a real folder.
@Suite final class RepositoryTests {
    private struct Silent: TransferObserver {
        func begin(total: UInt64?, done: UInt64) {}
        func advance(to done: UInt64, about subject: String) {}
        func note(_ text: String) {}
    }

    private let store = FolderStore(path: NSTemporaryDirectory() + "cairn-repository-\(UUID())")
    private let lineage = Lineage(cluster: "ab12", recoveries: 0)

    deinit { try? FileManager.default.removeItem(atPath: store.path) }

    private func key(_ byte: UInt8) throws -> MasterKey {
        try MasterKey(Array(repeating: byte, count: 32), source: "a test")
    }

    private func span(_ from: Int64, _ to: Int64) -> ArchiveSpan {
        ArchiveSpan(lineage: lineage, from: Version(endOf: from), to: Version(endOf: to), content: .documents)
    }

    /// A backup of one segment, whose newest layer is `entries`.
    @discardableResult
    private func back(_ entries: [Document], at time: Int64, over former: Segment? = nil, in repository: Repository)
        async throws -> Segment
    {
        let (version, name) = (Version(endOf: time), BackupName(Version(endOf: time), lineage))
        let layer = try await repository.write(Manifest.objectPrefix(of: name) + "1") { entries.flatMap(\.bytes) }
        let segment = Segment(
            group: 1, version: version.bits, count: entries.count, bytes: entries.count * 21,
            layers: (former?.layers ?? []) + [layer])
        let definition = CollectionDefinition(uuid: Binary([1]), database: "d", name: "c", options: [:], indexes: [])
        try await Manifests.finished(in: repository).write(
            Manifest(
                name: name, version: version, collections: [.init(definition: definition, segments: [segment])],
                users: UserSet()))
        return segment
    }

    @Test func namesSortByTimeAndAreReadBack() {
        let names = [999, 1_000, 1_001, 61_000, 1_799_157_787_412].map { BackupName(Version(endOf: $0), lineage) }
        #expect(names == names.sorted() && names == names.compactMap { BackupName("backups/\($0)") })
        #expect(names.last?.description == "2027-01-05T140307.412Z-ab12r0")
        #expect(BackupName("backups/\(names[0]).new") == nil)
        #expect(ArchiveSpan(span(5, 9).name) == span(5, 9) && span(0, 9).name < span(5, 1 << 40).name)
    }

    @Test func aChainPassesOverOverlapsAndEndsAtAGap() {
        let spans = [span(0, 4), span(4, 8), span(4, 9), span(8, 9), span(11, 12), span(8, 13), span(14, 20)]
        let chain = ArchiveSpan.chain(spans, after: Version(endOf: 5))
        #expect(chain.map(\.span) == [span(4, 8), span(4, 9), span(8, 13)])
        #expect(chain.map(\.after.milliseconds) == [5, 8, 9])
    }

    @Test func aReferenceStandsForTheNewestDocumentOfItsID() async throws {
        let repository = try await Repository(store, keys: .init(), creating: true)
        let first = try await back((1...3).map { ["_id": .int32($0), "v": 0] }, at: 1, in: repository)
        let second = try await back([["": 1], ["_id": 3, "v": 1]], at: 2, over: first, in: repository)
        let third = try await back([["": 3], ["": 1], ["_id": 4, "v": 2]], at: 3, over: second, in: repository)
        #expect(
            try await third.documents(in: repository).documents == [
                ["_id": 3, "v": 1], ["_id": 1, "v": 0], ["_id": 4, "v": 2],
            ])
        let dangling = try await back([["": 7]], at: 4, over: third, in: repository)
        await #expect(throws: DamagedObject.self) { try await dangling.documents(in: repository) }
    }

    @Test func pruningKeepsWhatTheOldestWantedMomentNeeds() async throws {
        let repository = try await Repository(store, keys: .init(), creating: true)
        try await back([["_id": 9, "v": 0]], at: 10, in: repository)
        let base = try await back([["_id": 1, "v": 0]], at: 20, in: repository)
        try await back([["": 1]], at: 30, over: base, in: repository)
        for span in [span(10, 25), span(25, 35), span(35, 50)] { try await repository.write(span.name) { [] } }
        #expect(try await Retention.prune(repository, keepingSince: 40, deletes: false).backups.count == 2)
        let gone = try await Retention.prune(repository, keepingSince: 40)
        #expect(gone.backups.map(\.milliseconds) == [10, 20] && gone.objectCount == 2)
        #expect(try await Retention.prune(repository, keepingSince: 1_000).backups.isEmpty)
        #expect(try await RestorePoint(.moment(40), in: repository).spans.map(\.span) == [span(25, 35), span(35, 50)])
        #expect(try await Verification(of: repository, observer: Silent()).problems.isEmpty)
        for wish in [RestorePoint.Wish.moment(29), .moment(51)] {
            await #expect(throws: TransferError.self) { try await RestorePoint(wish, in: repository) }
        }
    }

    @Test(arguments: [false, true])
    func noDamageOfAnObjectPassesForOtherContent(isEncrypted: Bool) async throws {
        let repository = try await Repository(store, keys: .init(isEncrypted ? try key(1) : nil), creating: true)
        let documents: [Document] = (0..<50).map { ["_id": .int32($0), "v": "some text"] }
        try await repository.write("changes/x") { documents.flatMap(\.bytes) }
        let whole = try #require(try await store.get("changes/x"))
        var random = SeededGenerator(seed: Seeds.range(count: 1).lowerBound)
        for round in 0..<300 {
            var bytes = round % 3 == 0 ? Array(whole.prefix(round * whole.count / 300)) : whole
            if round % 3 != 0 {
                bytes[Int.random(in: bytes.indices, using: &random)] ^= .random(in: 1...255, using: &random)
            }
            try Data(bytes).write(to: URL(filePath: "\(store.path)/changes/x"))
            do { #expect(try await repository.read("changes/x") == documents && !isEncrypted) } catch is DamagedObject {
            }
        }
    }

    @Test func anEncryptedObjectOpensOnlyUnderItsNameAndItsMasterKeyCanChange() async throws {
        let repository = try await Repository(store, keys: .init(try key(1)), creating: true)
        try await repository.write("data/a") { Array((["secret": 1] as Document).bytes) }
        try await store.put(try #require(try await store.get("data/a")), as: "data/b", onlyIfAbsent: false)
        await #expect(throws: DamagedObject.self) { try await repository.read("data/b") }
        await #expect(throws: TransferError.self) { try await Repository(store, keys: .init(try key(2))) }
        _ = try await Repository(store, keys: .init(try key(2), previous: try key(1)))
        #expect(try await Repository(store, keys: .init(try key(2))).read("data/a") == [["secret": 1]])
        await #expect(throws: TransferError.self) { try await Repository(store, keys: .init(try key(1))) }
    }

    @Test(arguments: [false, true])
    func aCopyThatTakesACollectionsPlaceKeepsItsValidator(dropsFirst: Bool) {
        let original = CollectionDefinition(
            id: 100, uuid: Binary([1]), database: "d", name: "c", options: ["validator": ["n": 1]], indexes: [])
        var copy = original
        (copy.id, copy.options) = (101, [:])
        var history = CatalogHistory([original], UserSet())
        let changes: [ArchiveEvent.Change] = [.dropped(100), .collection(copy, isWhole: false)]
        for change in dropsFirst ? changes : changes.reversed() { history.apply(change) }
        #expect(history.collections.map(\.options) == [original.options])
        history.apply(.collection(copy, isWhole: true))
        #expect(history.collections == [copy])
        history.apply(.dropped(101))
        #expect(history.collections.isEmpty)
    }
}
