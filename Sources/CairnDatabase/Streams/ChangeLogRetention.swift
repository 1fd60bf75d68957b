import CairnProtocol
import CairnStorage

/// Measures a replica's change log as it is applied now, and decides how much of it goes, by age and by size.
package struct ChangeLogRetention {
    private let engine: Engine
    private let catalog: Catalog
    private let options: GroupDatabaseOptions

    init(engine: Engine, catalog: Catalog, options: GroupDatabaseOptions) {
        (self.engine, self.catalog, self.options) = (engine, catalog, options)
    }

    /// Records up to this version are deleted.
    package var trimmed: Version { catalog.changeLosses.trimmed }

    /// About how many bytes of the tables belong to the change log.
    package var byteCount: UInt64 { byteCount(after: trimmed) }

    private func byteCount(after version: Version) -> UInt64 {
        let (from, to) = ChangeLog.keys(after: version)
        return (try? engine.estimateTableBytes(from: from, to: to, mode: .cacheOnly)) ?? 0
    }

    /// The job that opens the tables at the ends of the change log, for a worker; nil when they are open. Until then
    /// their part of the log counts as nothing, and on a follower no read may ever open them.
    package func openingOfTables() -> (@Sendable () -> Void)? {
        let (from, to) = ChangeLog.keys(after: trimmed)
        do throws(StorageError) {
            // Unlike an estimate of bytes, this one fails where a table is not open.
            _ = try engine.estimateEntries(from: from, to: to, mode: .cacheOnly)
            return nil
        } catch {
            guard error.code == .wouldNeedDisk else { return nil }
            return { [engine] in _ = try? engine.estimateTableBytes(from: from, to: to) }
        }
    }

    /// How often to trim: a tenth of the time for which records are kept, and a minute at most.
    package var trimmingMilliseconds: UInt64 { min(options.changesKeptMilliseconds / 10, 60_000) }

    /// What to ask of ``GroupOperation/trimEvents``; nil when there is nothing to do.
    ///
    /// - Parameter oldest: the version of the first record; nil when there is none.
    package func trimming(from oldest: Version?, _ context: EvaluationContext) -> Version? {
        var through = catalog.lost(nowMilliseconds: context.nowMilliseconds, options)
        if byteCount(after: through) > options.changeLogBytesMax {
            var fits = max(through, engine.lastVersion)
            while fits.rawValue - through.rawValue > 1 {
                let middle = Version(through.rawValue + (fits.rawValue - through.rawValue) / 2)
                if byteCount(after: middle) > options.changeLogBytesMax { through = middle } else { fits = middle }
            }
            through = fits
        }
        if oldest ?? .max <= through { return through }
        return catalog.recordings.values.contains { $0.until < context.nowMilliseconds } ? .zero : nil
    }
}
