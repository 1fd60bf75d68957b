import CairnProtocol
import CairnReplica

/// A rolling upgrade in the middle of the faults.
extension Simulation {
    func scheduleUpgrades() {
        for (place, machine) in machines.enumerated() {
            schedule(after: plan.faultNanoseconds / UInt64(machines.count + 2) * UInt64(place + 1)) { [unowned self] in
                // The last moment at which this node is old.
                if levels.contains(where: { $0 > plan.firstLevel }) {
                    fail("the cluster rose while \(machine.id) did not know the new level")
                }
                trace("\(machine.id) is upgraded")
                machine.kill()
                machine.newestLevel = Level.known.upperBound
                machine.start()
            }
        }
    }

    /// The levels of all nodes that run, and of all their replicas.
    private var levels: [Level] {
        machines.compactMap(\.process).flatMap { process in
            [process.levels.level] + process.groups.values.map(\.database.level)
        }
    }

    func checkUpgraded() {
        if !pump(limit: 5_000_000_000, until: { levels.allSatisfy { $0 == Level.known.upperBound } }) {
            fail("liveness: all nodes are upgraded, and the levels are \(levels)")
        }
    }
}
