import CairnDatabase

// Reads for which a turn has no time. Together they have one place among the loop's work, however many they are.
extension DataGroup {
    struct ReadPutOff {
        let completion: (Result<GroupReply, GroupFailure>) -> Void
        let resume: (DataGroup) -> Void
    }

    /// Calls `resume` in a later turn, or `completion` if the replica is closed before.
    func putOff(
        _ request: GroupRequest, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void,
        resume: @escaping (DataGroup) -> Void
    ) {
        readsPutOff.append(ReadPutOff(completion: completion, resume: resume), to: request.collection)
        comeBackToReads()
    }

    func dismissReadsPutOff() {
        for read in exchange(&readsPutOff, with: FairQueue()).elements {
            read.completion(.failure(.unavailable("the replica of group \(group.rawValue) was closed")))
        }
    }

    private func comeBackToReads() {
        guard !comesBackToReads, !readsPutOff.isEmpty else { return }
        comesBackToReads = true
        clock.afterOthers { [weak self] in self?.resumeReads() }
    }

    private func resumeReads() {
        while case let now = clock.nanoseconds, let read = readsPutOff.popNext(now: now) {
            read.resume(self)
            clock.noteStep(since: now, waiting: readsPutOff.count)
            if clock.isTurnOver { break }
        }
        comesBackToReads = false
        comeBackToReads()
    }
}
