import CairnBSON
import CairnBase
import CairnFiles
import CairnRaft

/// Where survivors leave their reports for each other: `node-N.json`, and `begun` once one of them has gone by them.
struct ReportFolder {
    let path: String
    private let fileSystem = PosixFileSystem()

    init(_ path: String) { self.path = path }

    private static func name(of node: NodeID) -> String { "node-\(node.rawValue).json" }

    /// - Throws: ``ConfigurationError`` when a file is not the report that its name says.
    func reports() throws -> [SurvivorReport] {
        guard try fileSystem.exists(path) else { return [] }
        return try fileSystem.list(path).filter { $0.hasPrefix("node-") && $0.hasSuffix(".json") }.map { name in
            let text = String(decoding: try fileSystem.contents(of: "\(path)/\(name)", limit: 64 << 20), as: UTF8.self)
            guard let report = (try? ExtendedJSON.document(from: text)).flatMap({ SurvivorReport(document: $0) }),
                name == Self.name(of: report.node)
            else {
                throw ConfigurationError(
                    key: "--survivors", problem: "\(path)/\(name) is not the report of that node",
                    fix: "copy it again from that survivor")
            }
            return report
        }
    }

    func add(_ report: SurvivorReport) throws {
        try fileSystem.createDirectory(path)
        let text = ExtendedJSON.string(from: report.document) + "\n"
        try fileSystem.replace("\(path)/\(Self.name(of: report.node))", with: Array(text.utf8))
    }

    /// Whether a survivor has gone by these reports, so that they must stay as they are.
    func hasBegun() throws -> Bool { try fileSystem.exists("\(path)/begun") }

    func noteBeginning() throws {
        if try !hasBegun() { try fileSystem.replace("\(path)/begun", with: []) }
    }
}
