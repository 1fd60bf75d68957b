import CairnBase

/// Reads all that a restore would, and names what is missing or damaged.
package struct Verification {
    package private(set) var problems: [String] = []
    package private(set) var backupCount = 0
    package private(set) var changeCount = 0

    package init(of repository: Repository, observer: any TransferObserver) async throws {
        let finished = Manifests.finished(in: repository)
        // Backups share most of their segments, and each is read once.
        var segments: [[StoredObject]: (segment: Segment, subject: String)] = [:]
        var starts: [Lineage: Version] = [:]
        for name in try await finished.names() {
            do {
                guard let manifest = try await finished.read(name) else { continue }
                backupCount += 1
                starts[name.lineage] = starts[name.lineage] ?? manifest.version
                for collection in manifest.collections {
                    for segment in collection.segments {
                        segments[segment.layers] = (segment, "\(collection.definition.fullName) in backup \(name)")
                    }
                }
                for object in manifest.sessions {
                    _ = try await repository.require(object.name, checksum: object.checksum)
                }
            } catch let damage as DamagedObject { problems.append("\(damage)") }
        }
        let window = TaskWindow<(amount: Int, problem: String?)>(width: 4)
        var done = 0
        observer.begin(total: UInt64(segments.values.reduce(0) { $0 + $1.segment.bytes }), done: 0)
        func take(_ outcome: (amount: Int, problem: String?)?) -> Bool {
            guard let outcome else { return false }
            done += outcome.amount
            problems += outcome.problem.map { [$0] } ?? []
            return true
        }
        for (segment, subject) in segments.values {
            _ = take(
                try await window.add {
                    do { _ = try await segment.documents(in: repository) } catch let damage as DamagedObject {
                        return (segment.bytes, "\(subject): \(damage)")
                    }
                    return (segment.bytes, nil)
                })
            observer.advance(to: UInt64(done), about: "verifying")
        }
        while take(try await window.next()) {}
        done = 0
        for (lineage, start) in starts {
            for span in try await ArchiveSpan.all(of: lineage, since: start, in: repository) {
                _ = take(
                    try await window.add {
                        do { return (try await span.events(in: repository).count, nil) } catch let damage
                            as DamagedObject
                        {
                            return (0, "the changes up to \(timeText(span.to.milliseconds)): \(damage)")
                        }
                    })
            }
        }
        while take(try await window.next()) {}
        changeCount = done
        problems.sort()
    }
}
