import CairnDatabase
import CairnProtocol

// Reads for which a turn has no time. Together they have one place among the loop's work, however many they are.
extension DataGroup {
    /// Calls `resume` in a later turn, or `completion` if the replica is closed before.
    func putOff(
        _ request: GroupRequest, _ completion: @escaping (Result<GroupReply, GroupFailure>) -> Void,
        resume: @escaping (DataGroup) -> Void
    ) {
        readsPutOff.append(DeferredReads.Read(completion: completion, resume: resume), to: request.collection)
        comeBackToReads()
    }

    func dismissReadsPutOff() {
        for read in readsPutOff.removeAll() {
            read.completion(.failure(.unavailable("the replica of group \(group.rawValue) was closed")))
        }
    }

    private func comeBackToReads() {
        guard readsPutOff.beginSchedule() else { return }
        clock.yield { [weak self] in self?.resumeReads() }
    }

    private func resumeReads() {
        while let read = readsPutOff.popNext(now: clock.nanoseconds) {
            read.resume(self)
            if clock.isSliceSpent { break }
        }
        readsPutOff.endSchedule()
        comeBackToReads()
    }
}
