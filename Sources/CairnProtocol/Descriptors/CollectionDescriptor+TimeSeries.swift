import CairnBSON
import CairnQuery

// A time series is a collection like others with two indexes from the start. MongoDB makes one too, by series and
// time. The other is by time alone, which is the order of MongoDB's buckets: clients do not see it, and it expires.
extension CollectionDescriptor {
    package var isTimeSeries: Bool { options.contains("timeseries") }
    package var timeSeries: TimeSeries? { TimeSeries(options: options) }

    /// Those with which a collection of these options begins, numbered.
    package static func firstIndexes(options: Document, collations rules: String) -> [IndexDescriptor] {
        guard let series = TimeSeries(options: options) else { return [] }
        let time = IndexDescriptor(
            id: IndexID(1), name: "_time_", key: [series.timeField: 1],
            options: options.keeping(["expireAfterSeconds"]).appending("$time", true))
        let bySeries = series.metaField.map { meta in
            IndexDescriptor(
                id: IndexID(2), name: "\(meta)_1_\(series.timeField)_1", key: [meta: 1, series.timeField: 1],
                options: options.keeping(["collation"]))
        }
        return [time, bySeries].compactMap { $0?.underRules(collations: rules) }
    }

    /// Changes after how long the documents of a time series or a clustered collection are deleted; nil for never.
    package mutating func setExpiry(seconds: Int64?) {
        func set(_ options: inout Document) {
            options.remove("expireAfterSeconds")
            if let seconds { options.append("expireAfterSeconds", .int64(seconds)) }
        }
        set(&options)
        if let place = indexes.firstIndex(where: \.isOfTime) { set(&indexes[place].options) }
    }
}

extension IndexDescriptor {
    /// Whether it is a time series' own index by time.
    package var isOfTime: Bool { options.contains("$time") }
}
