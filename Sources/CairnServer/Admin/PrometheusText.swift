/// Metrics in the text format of Prometheus, version 0.0.4: a name with its help and type, and then its samples.
struct PrometheusText {
    enum Kind: String { case counter, gauge }

    private(set) var text = ""

    mutating func add(_ name: String, _ kind: Kind, _ help: String, _ samples: [(labels: String, value: String)]) {
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(kind.rawValue)\n"
        for sample in samples {
            text += "\(name)\(sample.labels.isEmpty ? "" : "{\(sample.labels)}") \(sample.value)\n"
        }
    }

    /// Adds a histogram: for each upper bound how many observations were at most as large, and last how many there
    /// were.
    mutating func add(
        _ name: String, _ help: String, bounds: [Double],
        _ samples: [(labels: String, cumulative: [UInt64], sum: Double)]
    ) {
        text += "# HELP \(name) \(help)\n# TYPE \(name) histogram\n"
        for sample in samples {
            for (count, bound) in zip(sample.cumulative, bounds.map { "\($0)" } + ["+Inf"]) {
                text += "\(name)_bucket{\(sample.labels),le=\"\(bound)\"} \(count)\n"
            }
            text += "\(name)_sum{\(sample.labels)} \(sample.sum)\n"
            text += "\(name)_count{\(sample.labels)} \(sample.cumulative.last ?? 0)\n"
        }
    }

    /// A user's text as the value of a label.
    static func quoted(_ text: String) -> String {
        let escaped = text.unicodeScalars.map { $0 == "\n" ? "\\n" : $0 == "\\" || $0 == "\"" ? "\\\($0)" : String($0) }
        return "\"\(escaped.joined())\""
    }

    mutating func add(_ name: String, _ kind: Kind, _ help: String, _ value: some BinaryInteger) {
        add(name, kind, help, [("", "\(value)")])
    }
}
