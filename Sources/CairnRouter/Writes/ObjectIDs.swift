import CairnBSON
import CairnScheduling

/// Makes the `_id`s of documents that come without one.
final class ObjectIDs {
    private var generator: ObjectIDGenerator
    private let clock: any Scheduler

    init(seed: UInt64, _ clock: any Scheduler) { (generator, self.clock) = (ObjectIDGenerator(seed: seed), clock) }

    func next() -> ObjectID { generator.next(seconds: UInt32(truncatingIfNeeded: clock.wallMilliseconds / 1000)) }
}
