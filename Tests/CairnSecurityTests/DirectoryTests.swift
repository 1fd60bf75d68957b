import CairnBSON
import CairnTestSupport
import Testing

@testable import CairnSecurity

@Suite struct DirectoryTests {
    private static func privilege(_ database: Value, _ collection: Value, _ action: Value) -> Value {
        ["resource": ["db": database, "collection": collection], "actions": [action]]
    }

    private static func listing(_ directory: Directory) throws -> [Document] {
        [
            try DirectoryQuery(.user, ["usersInfo": 1, "showPrivileges": true, "showCredentials": true], in: "admin"),
            try DirectoryQuery(.role, ["rolesInfo": 1, "showPrivileges": true], in: "admin"),
        ].compactMap { try? $0.reply(from: directory) }
    }

    /// Nodes read the history whenever they get to it, and find changes emptied that they have not seen.
    @Test(arguments: Seeds.range(count: 40)) func everyReaderOfTheHistoryEndsWithTheSameUsers(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var owner = Owner()
        var readers = [Directory](repeating: Directory(), count: 3)
        func read(_ place: Int) throws {
            for (number, stored) in owner.history.sorted(by: { $0.key < $1.key }) where number > readers[place].number {
                readers[place].apply(try DirectoryChange(parsing: stored), numbered: number)
            }
            #expect(try Self.listing(readers[place]) == Self.listing(owner.directory))
            #expect(readers[place].number == owner.directory.number)
        }
        for _ in 0..<80 {
            func name(_ prefix: String) -> Value { .text("\(prefix)\(Int.random(in: 0..<3, using: &random))") }
            let commands: [Document] = [
                [
                    "createUser": name("u"), "pwd": "granite", "roles": [name("r"), "read"],
                    "mechanisms": ["SCRAM-SHA-1"],
                ],
                ["createRole": name("r"), "roles": [], "privileges": [Self.privilege(name("d"), "", "find")]],
                ["createRole": name("r"), "roles": [name("r")], "privileges": []],
                ["grantRolesToUser": name("u"), "roles": [name("r")]],
                ["revokeRolesFromUser": name("u"), "roles": [name("r")]],
                ["grantRolesToRole": name("r"), "roles": [name("r")]],
                ["updateUser": name("u"), "customData": ["a": name("x")]],
                ["grantPrivilegesToRole": name("r"), "privileges": [Self.privilege(name("d"), "c", "insert")]],
                ["dropUser": name("u")], ["dropRole": name("r")],
            ]
            let rare: [Document] = [["dropAllRolesFromDatabase": 1], ["dropAllUsersFromDatabase": 1]]
            let pool = Int.random(in: 0..<20, using: &random) == 0 ? rare : commands
            try? owner.run(try #require(pool.randomElement(using: &random)))
            for (name, role) in owner.directory.roles {
                #expect(!owner.directory.closure(of: role.roles).contains(name))
                #expect(role.roles.allSatisfy { owner.directory.privileges(of: $0) != nil })
            }
            for place in 0..<2 where Int.random(in: 0..<(2 + 10 * place), using: &random) == 0 { try read(place) }
        }
        for place in readers.indices { try read(place) }
    }

    @Test func theKeysOfAnOldPasswordDoNotStayInTheHistory() throws {
        var owner = Owner()
        try owner.run(["createUser": "ada", "pwd": "granite", "roles": []])
        try owner.run(["updateUser": "ada", "pwd": "basalt"])
        #expect(owner.history.values.count { $0["credentials"] != nil } == 1)
        try owner.run(["dropUser": "ada"])
        #expect(owner.history.values.allSatisfy { $0["credentials"] == nil })
    }

    @Test func aTenureEndsWhenARightIsLostAndNotWhenOneIsGained() throws {
        var owner = Owner()
        let ada = Name("ada", in: "shop")
        try owner.run(["createUser": "ada", "pwd": "granite", "roles": ["read"]], in: "shop")
        let first = try #require(Account(ada, in: owner.directory))
        try owner.run(["grantRolesToUser": "ada", "roles": ["dbAdmin"]], in: "shop")
        let second = try #require(Account(ada, in: owner.directory, after: first))
        try owner.run(["revokeRolesFromUser": "ada", "roles": ["read"]], in: "shop")
        let third = try #require(Account(ada, in: owner.directory, after: second))
        #expect(first.tenure == second.tenure && second.tenure != third.tenure)
        try owner.run(["dropUser": "ada"], in: "shop")
        try owner.run(["createUser": "ada", "pwd": "granite", "roles": ["dbOwner"]], in: "shop")
        #expect(Account(ada, in: owner.directory)?.isSameUser(as: third) == false)
    }

    @Test(arguments: [1, 100]) func rightsOnADatabaseLeaveOutItsSystemCollections(others: Int) {
        let more = (0..<others).map { Privilege(.database(BSONString("d\($0)")), [.remove]) }
        let rights = Rights(
            more + [
                Privilege(.databases, [.find]), Privilege(.collections("log"), [.insert]),
                Privilege(.collection(database: "d0", "system.js"), [.update]),
            ])
        #expect(rights.allow([.remove], on: "d0", "orders") && !rights.allow([.remove], on: "d0", "system.js"))
        #expect(rights.allow([.update], on: "d0", "system.js") && !rights.allow([.update], on: "d1", "system.js"))
        #expect(rights.allow([.find], on: "shop", "orders") && rights.allow([.find, .insert], on: "shop", "log"))
        #expect(!rights.allow([.find], on: "shop", "system.profile") && !rights.allow([.find], on: "config", "chunks"))
        #expect(!rights.allow(onCluster: [.find]) && !rights.allow([.insert], on: "shop"))
    }

    @Test func E08_namesThatOnlyLookAlikeAreDifferent() {
        let rights = Rights([Privilege(.database("caf\u{E9}"), [.find])])
        #expect(rights.allow([.find], on: "caf\u{E9}") && !rights.allow([.find], on: "cafe\u{301}"))
    }

    @Test(arguments: [
        ("10.1.2.3", true), ("::ffff:10.1.2.3", true), ("10.2.0.1", false), ("2001:db8::1", true),
        ("2001:db9::1", false),
        ("192.168.0.7", true), ("192.168.0.8", false),
    ])
    func restrictionsGoByNetworks(client: String, isAdmitted: Bool) throws {
        let restrictions = try Restrictions(parsing: [
            ["clientSource": ["10.0.0.0/15", "2001:db8::/32"]],
            ["clientSource": "192.168.0.7", "serverAddress": ["127.0.0.0/8"]],
        ])
        #expect(restrictions.admit(client: IPAddress(client), server: IPAddress("127.0.0.1")) == isAdmitted)
        #expect(!restrictions.admit(client: IPAddress("192.168.0.7"), server: IPAddress("10.0.0.1")))
    }

    @Test func E21_aPasswordDoesNotShowWhenItIsPrinted() throws {
        let command = try DirectoryCommand(
            .createUser, ["createUser": "ada", "pwd": "granite", "roles": []], in: "admin")
        var dumped = ""
        dump(command, to: &dumped)
        #expect(!"\(command) \(dumped)".contains("granite"))
    }
}
