import CairnBSON
import CairnProtocol
import CairnQuery

/// Lets an index on an embedded document serve conditions on the fields within it: `{"sensor.name": "a"}` by
/// `{sensor: 1, at: 1}`, which every time series has.
///
/// A skip scan visits each different document in the index. Those that can match become bounds, as if an `$in` had
/// listed them. Such bounds hold for the views that they were made of, so a write cannot use them.
struct EmbeddedKeys {
    /// A visit takes a seek and a lookup. So visits in vain add about a tenth to what the query takes without them.
    static let entriesOfVisit = 32.0
    /// Of an entry. Larger values are not gathered.
    private static let keyBytesMax = 1_024

    let index: IndexState
    private let condition: EmbeddedCondition

    /// - Parameter paths: the filter's constrained ones.
    /// - Returns: nil where the index is of no such use.
    init?(_ index: IndexState, _ filter: Filter, paths: [FieldPath]) {
        let outer = index.paths[0]
        // A sparse index may lack the key of the documents that have no such field.
        guard paths.contains(where: { $0.starts(with: outer) }), !paths.contains(outer),
            index.extractor.traits.hasEveryDocument, index.extractor.holdsValue(inField: 0), index.collation == nil,
            !index.flags.hasArrays(inField: 0), !outer.hasPosition, !index.descriptor.isSparse,
            let condition = EmbeddedCondition(filter, on: paths.filter { $0.starts(with: outer) }, within: outer)
        else { return nil }
        (self.index, self.condition) = (index, condition)
    }

    /// - Parameter visitsMax: in each view.
    /// - Returns: nil when there are more values than that, or more that can match than bounds may have.
    func bounds(in views: [ReadView], visitsMax: Int) throws -> PathBounds? {
        let collection = KeySpace.collection(startingKey: index.prefix)
        let runs = SkipScan.Runs(fields: [index.descending[0]], choice: .first)
        var (seen, keys) = (Set<ArraySlice<UInt8>>(), [Value]())
        for view in views {
            let scan = SkipScan(runs, over: [KeyRange(prefix: index.prefix)], descending: false)
            var visitsLeft = visitsMax
            while let entry = try scan.next(in: view)?.key {
                guard visitsLeft > 0, entry.count <= Self.keyBytesMax, keys.count < IndexBounds.rangesMax else {
                    return nil
                }
                visitsLeft -= 1
                scan.accept()
                try view.limit?.count()
                try WorkMeter.pass(Int(Self.entriesOfVisit))
                guard !seen.contains(scan.prefix) else { continue }
                guard
                    let record = KeySpace.recordKey(
                        ofEntry: entry, collection: collection, descending: index.descending)
                else { throw index.undecodable }
                guard let document = try view.get(record[...]) else { throw index.dangling }
                guard let key = condition.key(ifPossibleIn: Document(trusted: document)) else { continue }
                // With bytes of their own, and not those of a data block.
                seen.insert(scan.prefix.map { $0 }[...])
                keys.append(key.compacted())
            }
        }
        return EmbeddedCondition.bounds(of: keys)
    }
}
