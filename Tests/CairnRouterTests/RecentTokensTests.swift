import Testing

@testable import CairnReplica

@Suite struct RecentTokensTests {
    @Test func tokensAreForgottenOnlyAfterManyOthers() {
        var tokens = RecentTokens()
        for token in UInt64(0)...30_000 { tokens.insert(token) }
        #expect((20_000...30_000).allSatisfy(tokens.contains))
        #expect(!(0...10_000).contains(where: tokens.contains))
    }
}
