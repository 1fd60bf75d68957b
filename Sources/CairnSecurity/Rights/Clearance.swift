import CairnBSON

/// The collections on which the check of one command has found the rights that it asked for.
///
/// Whoever carries the command out reads its names once more, and goes no further with one that is not here. So a rule
/// that has overlooked or misread a name refuses the command, and opens nothing.
package struct Clearance: Sendable {
    /// Whose rights were checked.
    package let account: Account
    let resources: Set<Resource>

    package func covers(_ database: BSONString, _ collection: BSONString) -> Bool {
        resources.contains(.collection(database: database, collection))
    }
}
