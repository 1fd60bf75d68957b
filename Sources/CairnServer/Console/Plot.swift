import Foundation

/// One of the console's plots of the last hour, as the values that its template draws in SVG.
struct Plot {
    private static let height = 100.0

    let title: String
    /// Each has a value for every interval, oldest first; nil where there is nothing to measure.
    let lines: [(label: String, values: [Double?])]

    /// How far back the plots go. A young cluster's lines would be slivers at the end of an hour.
    static func minutes(forUptime seconds: Int) -> Int { [4, 10, 30].first { seconds <= 60 * $0 } ?? 60 }

    /// - Parameter now: the number of the interval that is under way.
    static func all(of activity: [ActivityHistory.Interval], minutes: Int, now: Int) -> [Plot] {
        let byNumber = Dictionary(activity.map { ($0.number, $0) }) { first, _ in first }
        let shown = (now - 60 * minutes / ActivityHistory.intervalSeconds..<now).map { byNumber[$0] }
        let seconds = Double(ActivityHistory.intervalSeconds)
        return [
            Plot(title: "Operations", lines: [("a second", shown.map { Double($0?.count ?? 0) / seconds })]),
            Plot(
                title: "Latency",
                lines: [("ms at p99", 0.99), ("ms median", 0.5)].map { label, share in
                    (label, shown.map { $0?.milliseconds(atShare: share) })
                }),
            Plot(title: "Errors", lines: [("a second", shown.map { Double($0?.failures ?? 0) / seconds })]),
        ]
    }

    var context: [String: Any] {
        let highest = max(lines.flatMap(\.values).compactMap(\.self).max() ?? 0, 1)
        let decade = pow(10, log10(highest).rounded(.down))
        let top = [1.0, 2, 5, 10].map { $0 * decade }.first { $0 >= highest } ?? highest
        let drawn = lines.enumerated().map { number, line -> [String: Any] in
            var path = ""
            for (place, value) in line.values.enumerated() {
                guard let value else { continue }
                let point = "\(place) \(Int((Self.height * (1 - value / top)).rounded()))"
                // A point between two gaps is a line of no length, which has a round cap.
                path += place > 0 && line.values[place - 1] != nil ? "L\(point)" : "M\(point)h0"
            }
            // The newest interval may not be closed on every node yet.
            let latest = line.values.dropLast().last.flatMap(\.self).map(Self.text) ?? "–"
            return ["number": number, "path": path, "label": line.label, "latest": latest]
        }
        return ["heading": title, "top": Self.text(top), "lines": drawn, "width": (lines.first?.values.count ?? 2) - 1]
    }

    private static func text(_ value: Double) -> String {
        value.formatted(
            .number.precision(.fractionLength(0...(value < 1 ? 2 : value < 10 ? 1 : 0))).locale(ConsolePage.locale))
    }
}
