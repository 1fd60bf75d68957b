/// How far a long piece of work is, as text for the standard error: a bar that is drawn over itself on a terminal, a line
/// now and then elsewhere, as in a log.
///
/// It decides only what to write. The caller knows the time and writes it.
public struct ProgressDisplay: Sendable {
    public enum Unit: Sendable { case bytes, documents }

    private let total: UInt64?
    private let unit: Unit
    private let isTerminal: Bool
    private var start: (done: UInt64, seconds: Double) = (0, 0)
    private var nextTenth: UInt64 = 1
    private var lastSeconds = 0.0
    private static let barColumns = 16

    /// - Parameter total: what all of the work is; nil where that is not known, as for a pipe.
    public init(total: UInt64?, unit: Unit = .bytes, isTerminal: Bool) {
        self.total = total.map { max(1, $0) }
        self.unit = unit
        self.isTerminal = isTerminal
    }

    /// Measures the rate from here on, for work that goes on where an earlier run has stopped.
    public mutating func resume(at done: UInt64, seconds: Double) { start = (done, seconds) }

    /// What to write when `done` is behind, `seconds` after the start; nil when there is nothing new to say.
    ///
    /// On a terminal at most ten times a second. Elsewhere with every tenth of the work, but at most every other
    /// second, so that short work says nothing; and at least twice a minute.
    public mutating func update(done: UInt64, about name: String, seconds: Double) -> String? {
        let done = min(done, total ?? .max)
        let fraction = total.map { Double(done) / Double($0) }
        let isDue = fraction.map { $0 * 10 >= Double(nextTenth) } ?? false
        guard seconds - lastSeconds >= (isTerminal ? 0.1 : isDue ? 2 : 30) else { return nil }
        lastSeconds = seconds
        let rate = Double(done - min(done, start.done)) / max(seconds - start.seconds, 0.001)
        var facts = [amount(done) + (total.map { " of \(amount($0))" } ?? ""), "\(amount(UInt64(rate)))/s"]
        guard let total, let fraction else { return line(facts, about: name) }
        nextTenth = UInt64(fraction * 10) + 1
        if rate > 0, done < total { facts.append("\(Self.duration(Double(total - done) / rate)) left") }
        let filled = Int(fraction * Double(Self.barColumns))
        let bar =
            "[\(String(repeating: "#", count: filled))\(String(repeating: ".", count: Self.barColumns - filled))] "
        return line(["\(isTerminal ? bar : "")\(Int(fraction * 100)) %"] + facts, about: name)
    }

    /// What to write before other text comes, and at the end.
    public var cleared: String { isTerminal ? Self.erased : "" }

    private static let erased = "\r\u{1B}[K"
    /// A line that wraps could not be erased.
    private static let columnsMax = 79

    private func line(_ facts: [String], about name: String) -> String {
        guard isTerminal else { return facts.joined(separator: ", ") + "\n" }
        let text = facts.joined(separator: "  ") + "  "
        return Self.erased + text + name.suffix(max(0, Self.columnsMax - text.count))
    }

    private func amount(_ count: UInt64) -> String { unit == .bytes ? InspectionText.size(count) : "\(count)" }

    private static func duration(_ seconds: Double) -> String {
        let whole = Int(min(seconds, 1e9).rounded(.up))
        return whole < 120 ? "\(whole) s" : whole < 7_200 ? "\(whole / 60) min" : "\(whole / 3_600) h"
    }
}
