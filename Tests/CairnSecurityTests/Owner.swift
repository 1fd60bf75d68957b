import CairnBSON
import CairnSecurity
import CairnTestSupport

/// Somebody who gives commands about users, with the history that the meta group would keep of them.
struct Owner {
    static let iterations = 4_096

    private(set) var directory = Directory()
    /// By their numbers, without those that have been emptied.
    private(set) var history: [Int64: Document] = [:]
    private var random = SeededGenerator(seed: 1)

    init() { store(.begin(secret: Array(repeating: 7, count: 32))) }

    mutating func run(_ body: Document, in database: BSONString = "admin") throws(QueryError) {
        var random = random
        defer { self.random = random }
        func bytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in .random(in: 0...255, using: &random) } }
        guard let verb = body.first.flatMap({ DirectoryCommand.Verb(rawValue: $0.name.string) }) else {
            throw QueryError(.commandNotFound, "\(body)")
        }
        var command = try DirectoryCommand(verb, body, in: database)
        try command.derive(iterations: Self.iterations, random: bytes)
        store(try command.change(of: directory, random: bytes))
    }

    private mutating func store(_ change: DirectoryChange) {
        let number = directory.number + 1
        history[number] = change.document
        for void in directory.apply(change, numbered: number) { history[void] = nil }
    }
}
