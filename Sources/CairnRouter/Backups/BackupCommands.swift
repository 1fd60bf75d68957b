import CairnQuery
import CairnBSON
import CairnSecurity

extension RoutedCommand {
    /// What `cairn backup` and `cairn restore` ask of a cluster. Each may be repeated.
    package static let backups: [RoutedCommand] = [
        RoutedCommand(
            CommandSpecification(
                [DeclaredField("cairnBackup")],
                help: "chooses a version for a backup, and lists the catalog and the users at it", effect: .administers,
                access: .cluster([.readBackupFile]), traits: [.adminOnly, .unprofiled])
        ) { (router, command) throws(QueryError) in try await router.backups.begin(command) },
        RoutedCommand(
            CommandSpecification(
                [
                    DeclaredField("cairnBackupPage"), DeclaredField("collection", .long),
                    DeclaredField("group", .long), DeclaredField("version", .long),
                ],
                help: "returns what a group had of a collection at a backup's version", effect: .reads,
                access: .cluster([.readBackupFile]), traits: [.adminOnly, .unprofiled])
        ) { (router, command) throws(QueryError) in try await router.backups.page(command) },
        RoutedCommand(
            CommandSpecification(
                [DeclaredField("cairnRestoreSessions")],
                help: "notes the last writes of a backup's sessions, so that none is applied again",
                effect: .administers,
                access: .cluster([.forceUUID]), traits: [.adminOnly, .unprofiled])
        ) { (router, command) throws(QueryError) in try await router.backups.restoreSessions(command) },
        RoutedCommand(
            CommandSpecification(
                [DeclaredField("cairnBackupState")],
                help: "notes how backups have gone, and returns all that is noted", effect: .reads,
                access: .rule {
                    $0.rights.allow(onCluster: [.readBackupFile]) || $0.rights.allow(onCluster: [.forceUUID])
                },
                traits: [.adminOnly, .unprofiled])
        ) { (router, command) throws(QueryError) in try await router.backups.state(command) },
    ]
}
