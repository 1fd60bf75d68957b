import CairnBSON
import Testing

@testable import CairnServer

/// A field that comes twice is found wherever the two stand, and names that are only alike pass.
@Suite struct RepeatedFieldsTests {
    private func code(_ names: [String]) -> ErrorCode? {
        let body = names.reduce(Document()) { $0.appending($1, 1) }
        do { try RepeatedFields.refuse(in: body, [], of: "find") } catch { return error.code }
        return nil
    }

    /// The second list has names of one length, with the same first and last byte.
    @Test(arguments: [(0..<40).map { "f\($0)" }, (10..<50).map { "a\($0)z" }])
    func E08_aRepetitionIsFoundAtEveryPlace(names: [String]) {
        #expect(code(names) == nil)
        for second in 1...names.count {
            for first in 0..<second {
                #expect(code(names[..<second] + [names[first]]) == .unknownField, "\(first) and \(second)")
            }
        }
    }
}
