import CairnFiles
import Foundation

/// Shows on the standard error how far long work is.
final class ProgressLines {
    private var display: ProgressDisplay
    private let began = ContinuousClock.now

    /// - Parameter total: nil where it is not known.
    init(total: UInt64?, unit: ProgressDisplay.Unit = .bytes) {
        display = ProgressDisplay(total: total, unit: unit, isTerminal: isatty(STDERR_FILENO) == 1)
    }

    private var seconds: Double { (ContinuousClock.now - began) / .seconds(1) }

    func resume(at done: UInt64) { display.resume(at: done, seconds: seconds) }

    func show(_ done: UInt64, about name: String) {
        if let text = display.update(done: done, about: name, seconds: seconds) { Self.write(text) }
    }

    /// Writes a line that stays.
    func note(_ text: String) { Self.write(display.cleared + text + "\n") }

    func clear() { Self.write(display.cleared) }

    private static func write(_ text: String) { try? FileHandle.standardError.write(contentsOf: Data(text.utf8)) }
}

extension ContinuousClock.Instant {
    /// The time since then, such as "3.9 s".
    var elapsedText: String { String(format: "%.1f s", (.now - self) / .seconds(1)) }
}
