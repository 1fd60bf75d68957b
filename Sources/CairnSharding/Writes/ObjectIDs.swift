import CairnBSON

/// Makes the `_id`s of documents that come without one.
final class ObjectIDs {
    private var generator: ObjectIDGenerator
    private let clock: any RouterClock

    init(seed: UInt64, _ clock: any RouterClock) { (generator, self.clock) = (ObjectIDGenerator(seed: seed), clock) }

    func next() -> ObjectID { generator.next(seconds: UInt32(truncatingIfNeeded: clock.wallMilliseconds / 1000)) }
}
