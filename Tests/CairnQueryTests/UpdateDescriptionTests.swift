import CairnBSON
import CairnQuery
import CairnTestSupport
import Testing

@Suite struct UpdateDescriptionTests {
    private static let old = "{'_id': 1, 'x': {'y': 1, 'z': [1, 2, 3], '1': 1}, 'l': [{'a': 1}, {'a': 2}], 'e': []}"

    private func value(_ text: String) throws -> Value { try ExtendedJSON.value(from: text.replacing("'", with: "\"")) }

    @Test(arguments: [
        ("{'$set': {'x': {'y': 2, 'z': [1, 2, 3], '1': 1}}}", "{'x': {'y': 2, 'z': [1, 2, 3], '1': 1}}"),
        ("{'$inc': {'x.y': 1}}", "{'x.y': 2}"), ("{'$push': {'x.z': 4}}", "{'x.z.3': 4}"),
        ("{'$push': {'e': 4}}", "{'e': [4]}"), ("{'$pop': {'x.z': 1}}", "{'x.z': [1, 2]}"),
        ("{'$push': {'x.z': {'$each': [0], '$position': 0}}}", "{'x.z': [0, 1, 2, 3]}"),
        ("{'$addToSet': {'x.z': 9}}", "{'x.z.3': 9}"), ("{'$set': {'l.$[].a': 2}}", "{'l.0.a': 2}"),
        ("{'$set': {'n.m': 1}}", "{'n': {'m': 1}}"), ("{'$unset': {'x.z.0': 1, 'e': 1}}", "{'x.z.0': null}"),
        ("{'$set': {'x.1': 2}}", "{'x.1': 2}"), ("[{'$set': {'x.y': 7}}]", "{'x.y': 7}"),
        ("[{'$set': {'x.z': [1]}}]", "{}"), ("{'$rename': {'e': 'f'}}", "{'f': []}"),
    ])
    func anUpdateIsToldAsDeepAsItsOperatorsGo(change: String, updated: String) throws {
        let (old, update) = (try #require(value(Self.old).asDocument), try Update(parsing: value(change)))
        let new = try update.apply(to: old).document
        let description = try #require(update.description(from: old, to: new))
        #expect(description["updatedFields"] == (try value(updated)))
        #expect(old.applying(description) == new)
    }

    @Test func whatHasAnotherOrderOrVeryManyChangesIsGivenWhole() throws {
        #expect(UpdateDescription.of(["a": 1, "b": 2], ["b": 2, "a": 1]) == nil)
        let inner = UpdateDescription.of(["x": ["a": 1, "b": 2]], ["x": ["b": 2, "a": 1]])
        #expect(inner?["updatedFields"] == ["x": ["b": 2, "a": 1]])
        let (zeros, ones) = (BSONArray(repeatElement(0, count: 5_000)), BSONArray(repeatElement(1, count: 5_000)))
        #expect(
            UpdateDescription.of(["x": .array(zeros)], ["x": .array(ones)])?["updatedFields"] == ["x": .array(ones)])
    }

    @Test func anyDescriptionLeadsFromTheOldDocumentToTheNew() {
        var random = SeededGenerator(seed: Seeds.range(count: 1).lowerBound)
        func document(_ depth: Int) -> Document {
            Document(["a", "0", "b.c", "d"].filter { _ in !random.oneIn(4) }.map { ($0, any(depth + 1)) })
        }
        func any(_ depth: Int) -> Value {
            guard depth < 4, !random.oneIn(5) else { return .int32(Int32(random.next() % 2)) }
            return depth == 2
                ? .array(BSONArray((0..<random.next() % 4).map { _ in any(depth + 1) })) : .document(document(depth))
        }
        var described = 0
        for _ in 0..<2_000 {
            let (old, new) = (document(0), document(0))
            guard let description = UpdateDescription.of(old, new) else { continue }
            described += 1
            #expect(old.applying(description) == new, "\(old) → \(new): \(description)")
        }
        #expect(described > 500)
    }

    @Test func aPatchGivesTheVeryBytesAndARunOfThemMayBeAppliedTwice() {
        var random = SeededGenerator(seed: Seeds.range(count: 1).lowerBound)
        func document(_ depth: Int) -> Document {
            Document(["", "0", "a", "a.a", "a.0"].filter { _ in !random.oneIn(3) }.map { ($0, any(depth + 1)) })
        }
        func any(_ depth: Int) -> Value {
            guard depth < 4, !random.oneIn(4) else { return random.oneIn(2) ? .int32(1) : .double(1) }
            return random.oneIn(2)
                ? .array(BSONArray((0..<random.next() % 4).map { _ in any(depth + 1) })) : .document(document(depth))
        }
        func sorted(_ value: Value) -> Value {
            if let array = value.asArray { return .array(BSONArray(array.map(sorted))) }
            guard let fields = value.asDocument?.sorted(by: { $0.name < $1.name }) else { return value }
            return .document(Document(fields.map { ($0.name.string, sorted($0.value)) }))
        }
        for _ in 0..<300 {
            var (state, patches) = (document(0), [UpdatePatch]())
            while patches.count < 3 {
                let new = random.oneIn(2) ? document(0) : state.replacing("a", with: any(1))
                guard let description = UpdateDescription.of(state, new) else { continue }
                patches.append(UpdatePatch(description))
                #expect(patches.last?.applied(to: state).bytes == new.bytes, "\(state) → \(new): \(description)")
                state = new
            }
            let again = patches.reduce(state) { $1.applied(to: $0) }
            #expect(sorted(.document(again)).isIdentical(to: sorted(.document(state))))
        }
    }
}
