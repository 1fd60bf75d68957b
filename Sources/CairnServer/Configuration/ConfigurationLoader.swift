import CairnBase
import CairnDefects
import CairnRaft
import Configuration
import Foundation
import SystemPackage
import Yams

/// Reads a node's configuration from flags, `CAIRN_…` environment variables and a YAML file, in that order of
/// precedence.
public enum ConfigurationLoader {
    /// Every key that a file may hold.
    static let keys: Set<String> = [
        "node.id", "node.data", "node.listen", "node.event-loops", "node.connections", "node.test-commands",
        "node.level", "node.request-bytes",
        "cluster.name", "cluster.nodes", "cluster.groups", "cluster.replicas",
        "cluster.rebuild-after-seconds", "cluster.spread-at-bytes", "cluster.replica-set",
        "raft.heartbeat-ms", "raft.election-timeout-ms", "raft.quiet-after-ms", "raft.log-bytes", "raft.log-entries",
        "storage.reserve-bytes", "storage.memtable-bytes", "storage.cache-bytes", "storage.memory-bytes",
        "storage.tablet-wal", "storage.reader-threads",
        "storage.compaction-bytes-per-second", "storage.ttl-sleep-seconds", "storage.history-seconds",
        "change-streams.record", "change-streams.keep-seconds", "change-streams.keep-bytes",
        "backup.to", "backup.every-seconds", "backup.keep-seconds",
        "encryption.key-file", "encryption.key", "encryption.key-command",
        "encryption.previous-key-file", "encryption.previous-key", "encryption.previous-key-command",
        "security.users", "security.iterations", "security.tls", "security.peers", "security.certificate",
        "security.private-key", "security.authority", "security.revoked", "security.key-file", "security.open",
        "audit.path", "audit.kinds", "audit.users", "audit.namespaces",
        "log.level", "log.long-turn-ms", "log.redact",
    ]

    /// - Parameters:
    ///   - file: the YAML file, or nil for a standalone node.
    ///   - flags: values from the command line by key, which win over everything else.
    /// - Throws: ``ConfigurationError`` that names the file, the key and the fix.
    public static func load(file: String?, flags: [String: String]) async throws(ConfigurationError)
        -> NodeConfiguration
    {
        let environment = ProcessInfo.processInfo.environment
        try EnvironmentNames.check(environment.keys, keys: keys.union(["node.port"]))
        var providers: [any ConfigProvider] = [
            InMemoryProvider(
                name: "flags",
                values: Dictionary(
                    uniqueKeysWithValues: flags.map {
                        (
                            AbsoluteConfigKey($0.key.split(separator: ".").map(String.init)),
                            ConfigValue(.string($0.value), isSecret: false)
                        )
                    })),
            EnvironmentVariablesProvider().prefixKeys(with: "cairn"),
        ]
        if let file {
            try checkKeys(of: file)
            do {
                providers.append(try await FileProvider<YAMLSnapshot>(filePath: FilePath(file)))
            } catch {
                throw ConfigurationError(file: file, key: "(file)", problem: "\(error)", fix: "check its YAML")
            }
        }
        let reader = KeyReader(config: ConfigReader(providers: providers), file: file)
        do throws(ConfigurationError) {
            return try read(reader, hasFile: file != nil).validated()
        } catch {
            let variable = EnvironmentNames.variable(for: error.key)
            if flags[error.key] == nil, environment[variable] != nil {
                throw ConfigurationError(key: "\(variable) (\(error.key))", problem: error.problem, fix: error.fix)
            }
            throw ConfigurationError(file: error.file ?? file, key: error.key, problem: error.problem, fix: error.fix)
        }
    }

    private static func read(_ reader: KeyReader, hasFile: Bool) throws(ConfigurationError) -> NodeConfiguration {
        var result = NodeConfiguration(standaloneIn: "")
        if let lines = try reader.strings("cluster.nodes") {
            result.nodes = try lines.map { line throws(ConfigurationError) in try NodeAddress(parsing: line) }
            result.replicas = min(3, result.nodes.count.isMultiple(of: 2) ? result.nodes.count - 1 : result.nodes.count)
        } else if let joined = try joinedFolder(try reader.string("node.data")) {
            result = joined
        } else if hasFile {
            throw ConfigurationError(
                key: "cluster.nodes", problem: "the file names no nodes",
                fix: "list each as '1 client=HOST:PORT peer=HOST:PORT http=HOST:PORT'")
        } else if let port = try reader.integer("node.port") {
            guard (1...64_000).contains(port) else {
                throw ConfigurationError(key: "node.port", problem: "\(port) is not in 1...64000", fix: "try 27017")
            }
            result = NodeConfiguration(standaloneIn: "", port: port)
        }
        if let value = try reader.string("node.data") { result.dataDirectory = value }
        if let value = try reader.integer("node.id") { result.node = NodeID(rawValue: UInt64(max(value, 0))) }
        if let value = try reader.integer("node.event-loops") { result.eventLoops = value }
        if let value = try reader.integer("node.level") { result.level = value }
        if let value = try reader.integer("node.connections") { result.connectionsMax = value }
        if let value = try reader.integer("node.request-bytes") { result.requestBytesMax = value }
        if let value = try reader.boolean("node.test-commands") { result.testCommandsEnabled = value }
        // Of no file: nobody keeps a bug in a configuration.
        if let names = try reader.string("defect") {
            result.defects = try defects(names.split(separator: ","), areAllowed: result.testCommandsEnabled)
        }
        // Of no file either: the scripts that break clusters give it.
        if let path = try reader.string("partition-secret-file") {
            result.partitionSecret = try PartitionSecret(file: path)
        }
        if let value = try reader.string("cluster.name") { result.clusterName = value }
        result.replicaSet = try reader.string("cluster.replica-set")
        if let value = try reader.integer("cluster.groups") { result.dataGroups = value }
        if let value = try reader.integer("cluster.replicas") { result.replicas = value }
        if let value = try reader.integer("cluster.rebuild-after-seconds") { result.rebuildAfterSeconds = value }
        if let value = try reader.integer("cluster.spread-at-bytes") { result.spreadAtBytes = value }
        if let value = try reader.integer("raft.heartbeat-ms") { result.heartbeatMilliseconds = value }
        if let value = try reader.integer("raft.election-timeout-ms") { result.electionTimeoutMilliseconds = value }
        if let value = try reader.integer("raft.quiet-after-ms") { result.quietAfterMilliseconds = value }
        if let value = try reader.integer("raft.log-bytes") { result.logBytesMax = value }
        if let value = try reader.integer("raft.log-entries") { result.logEntriesMax = value }
        if let value = try reader.integer("storage.memtable-bytes") { result.memtableBytesMax = value }
        if let value = try reader.integer("storage.reserve-bytes") { result.spaceReserveBytes = value }
        if let value = try reader.integer("storage.cache-bytes") { result.cacheBytesMax = value }
        if let value = try reader.integer("storage.reader-threads") { result.readerThreads = value }
        if let value = try reader.integer("storage.memory-bytes") { result.memoryBytesMax = value }
        if let value = try reader.integer("storage.compaction-bytes-per-second") {
            result.compactionBytesPerSecond = value
        }
        if let value = try reader.integer("storage.ttl-sleep-seconds") { result.expirySleepSeconds = value }
        if let value = try reader.integer("storage.history-seconds") { result.historySeconds = value }
        if let value = try reader.boolean("storage.tablet-wal") { result.tabletsHaveWAL = value }
        if let value = try reader.integer("change-streams.keep-seconds") { result.changesKeptSeconds = value }
        if let value = try reader.integer("change-streams.keep-bytes") { result.changeLogBytesMax = value }
        if let value = try reader.word("change-streams.record") {
            result.changeRecording = try RecordingMode(parsing: value)
        }
        result.backupDestination = try reader.string("backup.to")
        if let value = try reader.integer("backup.every-seconds") { result.backupEverySeconds = value }
        if let value = try reader.integer("backup.keep-seconds") { result.backupKeepSeconds = value }
        result.encryption = try masterKey("key", reader)
        result.previousEncryption = try masterKey("previous-key", reader)
        if result.encryption == nil, result.previousEncryption != nil {
            throw ConfigurationError(
                key: "encryption", problem: "there is a previous master key and no new one",
                fix: "set encryption.key-file: encryption cannot be turned off")
        }
        if let value = try reader.word("security.users") { result.users = try UserMode(parsing: value) }
        if let value = try reader.integer("security.iterations") { result.passwordIterations = value }
        if let value = try reader.word("security.tls") { result.tls = try TLSMode(parsing: value, key: "security.tls") }
        if let value = try reader.word("security.peers") {
            result.peerTLS = try TLSMode(parsing: value, key: "security.peers")
        }
        result.tlsFiles = TLSFiles(
            certificate: try reader.string("security.certificate"),
            privateKey: try reader.string("security.private-key"),
            authority: try reader.string("security.authority"), revoked: try reader.string("security.revoked"),
            sharedKey: try reader.string("security.key-file"))
        if let value = try reader.boolean("security.open") { result.isOpen = value }
        result.audit.path = try reader.string("audit.path")
        try result.audit.setKinds(try reader.list("audit.kinds"))
        result.audit.users = try reader.list("audit.users")
        result.audit.namespaces = try reader.list("audit.namespaces")
        if let value = try reader.boolean("log.redact") { result.redactsLog = value }
        if let value = try reader.string("log.level") {
            result.logLevel = value.lowercased() == "warn" ? "warning" : value.lowercased()
        }
        if let value = try reader.integer("log.long-turn-ms") { result.longTurnMilliseconds = value }
        result.listenAddresses = try reader.list("node.listen")
        if result.founders == nil { try settleIdentity(of: &result, reader, hasFile: hasFile) }
        return result
    }

    /// Sees that a configuration which lists nodes says which one this is, and of which cluster.
    private static func settleIdentity(
        of result: inout NodeConfiguration, _ reader: KeyReader, hasFile: Bool
    ) throws(ConfigurationError) {
        // A folder that was made by the defaults goes on by them.
        let owner = try? NodeFolder.owner(of: result.dataDirectory)
        if result.nodes.count > 1, try reader.integer("node.id") == nil, owner != result.node {
            let nodes = result.nodes.map { "\($0.id.rawValue) (\($0.client))" }.joined(separator: ", ")
            throw ConfigurationError(
                key: "node.id", problem: "nothing says which node this is", fix: "pass --node with one of \(nodes)")
        }
        if hasFile, try reader.string("cluster.name") == nil, owner == nil {
            throw ConfigurationError(
                key: "cluster.name", problem: "the cluster has no name",
                fix: "give it one, by which its nodes tell each other from those of other clusters")
        }
        // After `cairn node rejoin` the node has another number than its line, and is started as before.
        guard owner != nil, let joined = try joinedFolder(result.dataDirectory), joined.node != result.node,
            let line = result.nodes.first(where: { $0.id == result.node }),
            joined.nodes.contains(where: { $0.id == joined.node && $0.peer == line.peer })
        else { return }
        (result.node, result.nodes) = (joined.node, joined.nodes)
        (result.replicas, result.founders) = (joined.replicas, joined.founders)
    }

    /// The deliberate bugs that a node is told to have.
    ///
    /// - Throws: ``ConfigurationError`` where it cannot have them: a node that seems to have a bug, and does not, would let
    ///   whoever looks for it believe that there is nothing to find.
    private static func defects(_ names: [Substring], areAllowed: Bool) throws(ConfigurationError) -> Defects {
        func refused(_ problem: String, _ fix: String) -> ConfigurationError {
            ConfigurationError(key: "CAIRN_DEFECT", problem: problem, fix: fix)
        }
        guard Defects.areCompiledIn else {
            throw refused("a release build has no deliberate bugs", "unset it, or run a debug build")
        }
        guard areAllowed else {
            throw refused("only a node for tests has deliberate bugs", "unset it, or pass --enable-test-commands")
        }
        var found: [Defect] = []
        for name in names {
            guard let defect = Defect(rawValue: String(name)) else {
                throw refused(
                    "there is no defect '\(name)'",
                    "one of \(Defect.allCases.map(\.rawValue).joined(separator: ", ")) may be meant")
            }
            found.append(defect)
        }
        return Defects(found)
    }

    /// What a folder that was made for a joining node says; nil for any other.
    private static func joinedFolder(_ directory: String?) throws(ConfigurationError) -> NodeConfiguration? {
        guard let directory else { return nil }
        do { return try NodeFolder.configuration(of: directory) } catch let error as ConfigurationError {
            throw error
        } catch {
            throw ConfigurationError(
                key: "node.data", problem: "\(directory) cannot be read (\(error))", fix: "check its permissions")
        }
    }

    /// What editors and web pages put into a file, and the parser's complaint does not show.
    private static func unseenCause(in text: String) -> String? {
        for (number, line) in zip(1..., text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)) {
            let content = line.prefix { $0 != "#" }
            if content.hasPrefix("```") { return "line \(number) is a Markdown fence: remove it" }
            if content.contains("\u{A0}") { return "line \(number) has a no-break space: write a plain one" }
            if content.prefix(while: \.isWhitespace).contains("\t") {
                return "line \(number) has a tab: indent with spaces"
            }
        }
        return nil
    }

    private static func masterKey(_ name: String, _ reader: KeyReader) throws(ConfigurationError) -> EncryptionSource? {
        var sources: [EncryptionSource] = []
        if let value = try reader.string("encryption.\(name)-file") { sources.append(.file(value)) }
        if let value = try reader.string("encryption.\(name)") { sources.append(.text(value)) }
        if let value = try reader.string("encryption.\(name)-command") { sources.append(.command(value)) }
        guard sources.count <= 1 else {
            throw ConfigurationError(
                key: "encryption", problem: "more than one source of the master key",
                fix: "set one of \(name)-file, \(name) and \(name)-command")
        }
        return sources.first
    }

    /// Refuses a file with a key that means nothing, which would otherwise be a setting that silently has no effect.
    private static func checkKeys(of file: String) throws(ConfigurationError) {
        let text: String
        do {
            let descriptor = try FileDescriptor.open(FilePath(file), .readOnly)
            defer { try? descriptor.close() }
            var bytes: [UInt8] = []
            let chunk = UnsafeMutableRawBufferPointer.allocate(byteCount: 65_536, alignment: 1)
            // Safety: the buffer lives until this scope ends and `read` fills at most its size.
            defer { unsafe chunk.deallocate() }
            while true {
                let count = try unsafe descriptor.read(into: chunk)
                if count == 0 { break }
                guard bytes.count + count <= 1 << 20 else {
                    throw ConfigurationError(
                        file: file, key: "(file)", problem: "over 1 MiB", fix: "name a configuration file")
                }
                unsafe bytes.append(contentsOf: chunk[..<count])
            }
            guard !bytes.contains(0), let decoded = String(validating: bytes, as: UTF8.self) else {
                throw ConfigurationError(
                    file: file, key: "(file)", problem: bytes.contains(0) ? "seems to be UTF-16" : "is not UTF-8",
                    fix: "save it as UTF-8")
            }
            text = decoded
        } catch let error as ConfigurationError {
            throw error
        } catch {
            throw ConfigurationError(
                file: file, key: "(file)", problem: "cannot be read (\(error))",
                fix: "check the path and its permissions")
        }
        let root: Any?
        do { root = try Yams.load(yaml: text) } catch {
            throw ConfigurationError(
                file: file, key: "(file)", problem: "not valid YAML: \(error)",
                fix: unseenCause(in: text) ?? "mend that line")
        }
        guard let sections = root as? [String: Any] else {
            throw ConfigurationError(
                file: file, key: "(file)", problem: "no sections",
                fix: "start from cluster-configs/local-3/cluster.yaml")
        }
        for (section, content) in sections.sorted(by: { $0.key < $1.key }) {
            for name in ((content as? [String: Any]) ?? [:]).keys.sorted() where !keys.contains("\(section).\(name)") {
                let known = keys.filter { $0.hasPrefix(section + ".") }.sorted().joined(separator: ", ")
                throw ConfigurationError(
                    file: file, key: "\(section).\(name)", problem: "unknown key",
                    fix: known.isEmpty ? "remove the section '\(section)'" : "one of \(known) may be meant")
            }
            if !keys.contains(where: { $0.hasPrefix(section + ".") }) {
                let known = Set(keys.map { $0.prefix { $0 != "." } }).sorted().joined(separator: ", ")
                throw ConfigurationError(
                    file: file, key: section, problem: "unknown section", fix: "sections are \(known)")
            }
        }
    }
}

/// Reads typed values and turns what cannot be read into a ``ConfigurationError``.
private struct KeyReader {
    let config: ConfigReader
    let file: String?

    func string(_ key: String) throws(ConfigurationError) -> String? {
        try value(key, "text") { try config.requiredString(forKey: ConfigKey(key)) }
    }

    /// Text, of which YAML reads `off` as false.
    func word(_ key: String) throws(ConfigurationError) -> String? {
        if let text = config.string(forKey: ConfigKey(key)) { return text }
        return config.bool(forKey: ConfigKey(key)) == false ? "off" : try string(key)
    }

    func strings(_ key: String) throws(ConfigurationError) -> [String]? {
        try value(key, "a list of texts") { try config.requiredStringArray(forKey: ConfigKey(key)) }
    }

    /// A list, or one text with commas.
    func list(_ key: String) throws(ConfigurationError) -> [String] {
        guard let text = config.string(forKey: ConfigKey(key)) else { return try strings(key) ?? [] }
        return text.split { $0 == "," || $0.isWhitespace }.map(String.init)
    }

    func integer(_ key: String) throws(ConfigurationError) -> Int? {
        // A flag is text whatever it means, so text that reads as a number is one.
        if let text = config.string(forKey: ConfigKey(key)), let number = Quantity.parse(text, for: key) {
            return number
        }
        return try value(key, Quantity.form(for: key)) { try config.requiredInt(forKey: ConfigKey(key)) }
    }

    func boolean(_ key: String) throws(ConfigurationError) -> Bool? {
        if let text = config.string(forKey: ConfigKey(key)), let flag = Bool(text.lowercased()) { return flag }
        return try value(key, "true or false") { try config.requiredBool(forKey: ConfigKey(key)) }
    }

    /// The value, or nil when no source has the key.
    private func value<T>(_ key: String, _ kind: String, _ read: () throws -> T) throws(ConfigurationError) -> T? {
        do { return try read() } catch {
            // The library's error type is its own; its text is what tells a missing key from an unreadable one.
            if "\(error)".hasPrefix("Missing required config value") { return nil }
            throw ConfigurationError(
                file: file, key: key, problem: "is not \(kind.prefix { $0 != "," })", fix: "write \(kind)")
        }
    }
}
