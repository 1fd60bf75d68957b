/// The `CAIRN_…` variables that stand for keys of the configuration.
enum EnvironmentNames {
    /// Those of the scripts that look like a setting.
    private static let ofScripts: Set<String> = ["CAIRN_STORAGE_BENCH", "CAIRN_TEST_COMMANDS"]

    static func variable(for key: String) -> String { "CAIRN_" + key.uppercased().map { $0.isLetter ? $0 : "_" } }

    /// Refuses a variable that was meant as a setting and is none: one in a section of the configuration, one that
    /// lacks its section, or one with a slip in its name. Others belong to scripts and to users' own programs.
    static func check(_ names: some Sequence<String>, keys: Set<String>) throws(ConfigurationError) {
        let known = keys.map(variable).sorted()
        let sections = Set(keys.map { variable(for: String($0.prefix { $0 != "." })) + "_" })
        for given in names.sorted() where given.hasPrefix("CAIRN_") && !known.contains(given) {
            let name = given.uppercased()
            // Kubernetes makes such names for every service that is called `cairn-…`.
            if ofScripts.contains(name) || name.contains("_SERVICE_") || name.contains("_PORT") { continue }
            let rest = name.dropFirst("CAIRN_".count)
            var meant = known.filter {
                $0.difference(from: name).count <= 2 || rest.contains("_") && $0.hasSuffix("_" + rest)
            }
            if meant.isEmpty, let section = sections.first(where: name.hasPrefix) {
                meant = known.filter { $0.hasPrefix(section) }
            }
            guard !meant.isEmpty else { continue }
            throw ConfigurationError(
                key: given, problem: "unknown variable", fix: "\(meant.joined(separator: " or ")) may be meant")
        }
    }
}
