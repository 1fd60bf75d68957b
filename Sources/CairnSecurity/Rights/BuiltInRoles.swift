import CairnBSON

/// MongoDB's built-in roles, with the privileges of its version 8.
///
/// Privileges on collections that only MongoDB has, such as `local.replset.election`, are left out.
package enum BuiltInRoles {
    /// The privileges of a built-in role; nil for any other name.
    package static func privileges(of role: Name) -> [Privilege]? {
        ofDatabase(role.name, role.database) ?? (role.database == "admin" ? ofCluster[role.name] : nil)
    }

    /// The built-in roles that a database has.
    static func names(in database: BSONString) -> [Name] {
        let own: [BSONString] = ["dbAdmin", "dbOwner", "enableSharding", "read", "readWrite", "userAdmin"]
        return (own + (database == "admin" ? Array(ofCluster.keys) : [])).sorted().map { Name($0, in: database) }
    }

    private static func ofDatabase(_ role: BSONString, _ database: BSONString) -> [Privilege]? {
        let (whole, scripts) = (Resource.database(database), Resource.collection(database: database, "system.js"))
        let profile = Privilege(.collection(database: database, "system.profile"), profileAdmin)
        switch role {
        case "read": return [Privilege(whole, read), Privilege(scripts, read)]
        case "readWrite": return [Privilege(whole, readWrite), Privilege(scripts, readWrite)]
        case "dbAdmin": return [Privilege(whole, databaseAdmin), profile]
        case "userAdmin": return [Privilege(whole, userAdmin)]
        case "dbOwner":
            return [Privilege(whole, readWrite + databaseAdmin + userAdmin), Privilege(scripts, readWrite), profile]
        case "enableSharding":
            return [
                Privilege(
                    .databases,
                    [
                        .analyzeShardKey, .enableSharding, .moveCollection, .refineCollectionShardKey,
                        .reshardCollection, .rewriteCollection, .unshardCollection,
                    ]), Privilege(.cluster, [.enableSharding]),
            ]
        default: return nil
        }
    }

    private static let ofCluster: [BSONString: [Privilege]] = [
        "readAnyDatabase": anyDatabase(read), "readWriteAnyDatabase": anyDatabase(readWrite),
        "userAdminAnyDatabase": userAdminAnyDatabase, "dbAdminAnyDatabase": databaseAdminAnyDatabase,
        "clusterMonitor": clusterMonitor, "clusterManager": clusterManager, "hostManager": hostManager,
        "clusterAdmin": clusterAdmin, "backup": backup, "restore": restore,
        "directShardOperations": [Privilege(.cluster, [.issueDirectShardOperations])],
        "searchCoordinator":
            (clusterMonitor + anyDatabase(read) + [Privilege(.database("__mdb_internal_search"), readWrite)]).merged,
        "root": root, "__system": [Privilege(.everything, [.anyAction])],
    ]

    private static let read: Actions = [
        .changeStream, .collStats, .dbHash, .dbStats, .find, .killCursors, .listCollections, .listIndexes,
        .listSearchIndexes, .performRawDataOperations, .planCacheRead,
    ]
    private static let readWrite: Actions =
        read + [
            .cleanupStructuredEncryptionData, .compactStructuredEncryptionData, .convertToCapped, .createCollection,
            .createIndex, .createSearchIndexes, .dropCollection, .dropIndex, .dropSearchIndex, .insert, .remove,
            .renameCollectionSameDB, .update, .updateSearchIndex,
        ]
    private static let databaseAdmin: Actions = [
        .analyze, .bypassDocumentValidation, .collMod, .collStats, .compact, .configureQueryAnalyzer, .convertToCapped,
        .createCollection, .createIndex, .createSearchIndexes, .dbStats, .dropCollection, .dropDatabase, .dropIndex,
        .dropSearchIndex, .enableProfiler, .listCollections, .listIndexes, .listSearchIndexes,
        .performRawDataOperations, .planCacheIndexFilter, .planCacheRead, .planCacheWrite, .reIndex,
        .renameCollectionSameDB, .storageDetails, .updateSearchIndex, .validate,
    ]
    private static let profileAdmin: Actions = read + [.convertToCapped, .createCollection, .dropCollection]
    private static let userAdmin: Actions = [
        .changeCustomData, .changePassword, .createRole, .createUser, .dropRole, .dropUser, .grantRole, .revokeRole,
        .setAuthenticationRestriction, .viewRole, .viewUser,
    ]
    private static let statistics: Actions = [.collStats, .dbStats, .getDatabaseVersion, .getShardVersion, .indexStats]
    private static let sharding: Actions = [
        .analyzeShardKey, .clearJumboFlag, .configureQueryAnalyzer, .enableSharding, .moveChunk, .moveCollection,
        .refineCollectionShardKey, .reshardCollection, .rewriteCollection, .splitChunk, .splitVector,
        .unshardCollection,
    ]
    private static let restoring: Actions = [
        .bypassDocumentValidation, .collMod, .containerDelete, .containerInsert, .convertToCapped, .createCollection,
        .createIndex, .createSearchIndexes, .dropCollection, .insert, .performRawDataOperations, .updateSearchIndex,
    ]

    private static func anyDatabase(_ actions: Actions) -> [Privilege] {
        [
            Privilege(.databases, actions), Privilege(.collections("system.js"), actions),
            Privilege(.cluster, [.listDatabases]),
        ]
    }

    private static func configAndLocal(_ actions: Actions) -> [Privilege] {
        [Privilege(.database("config"), actions), Privilege(.database("local"), actions)]
    }

    private static let userAdminAnyDatabase =
        configAndLocal(userAdmin) + [
            Privilege(.databases, userAdmin + [.listCachedAndActiveUsers]),
            Privilege(.cluster, [.authSchemaUpgrade, .invalidateUserCache, .listDatabases, .viewUser]),
            Privilege(.collections("system.users"), read),
            Privilege(.collection(database: "admin", "system.roles"), read),
            Privilege(.collection(database: "admin", "system.version"), read),
        ]

    private static let databaseAdminAnyDatabase = [
        Privilege(.databases, databaseAdmin), Privilege(.collections("system.profile"), profileAdmin),
        Privilege(.cluster, [.applyOps, .listDatabases]),
    ]

    private static let clusterMonitor =
        configAndLocal(read + statistics) + [
            Privilege(
                .cluster,
                [
                    .allCollectionStats, .connPoolStats, .getCmdLineOpts, .getDefaultRWConcern, .getLog, .getParameter,
                    .getShardMap, .getTransitionToDedicatedConfigServerStatus, .hostInfo, .inprog, .listClusterCatalog,
                    .listDatabases, .listExtensions, .listSampledQueries, .listSessions, .listShards, .netstat,
                    .queryStatsRead, .queryStatsReadTransformed, .replSetGetConfig, .replSetGetStatus, .serverStatus,
                    .shardDrainingStatus, .shardedDataDistribution, .shardingState, .top, .useUUID,
                ]),
            Privilege(.databases, statistics),
            Privilege(.collection(database: "config", "system.sessions"), statistics),
            Privilege(.collections("system.profile"), [.find]),
        ]

    private static let clusterManager =
        configAndLocal(sharding + [.insert, .remove, .update]) + [
            Privilege(
                .cluster,
                [
                    .addShard, .appendOplogNote, .applicationMessage, .checkMetadataConsistency, .cleanupOrphaned,
                    .enableSharding, .flushRouterConfig, .getClusterParameter, .getDefaultRWConcern,
                    .getTransitionToDedicatedConfigServerStatus, .listExtensions, .listSessions, .listShards,
                    .querySettings, .removeShard, .replSetConfigure, .replSetGetConfig, .replSetGetStatus,
                    .replSetStateChange, .resync, .setClusterParameter, .setDefaultRWConcern,
                    .setFeatureCompatibilityVersion, .shardDrainingStatus, .transitionFromDedicatedConfigServer,
                    .transitionToDedicatedConfigServer,
                ]),
            Privilege(.databases, sharding), Privilege(.database("config"), read), Privilege(.everything, [.dbCheck]),
        ]

    private static let hostManager = [
        Privilege(
            .cluster,
            [
                .applicationMessage, .auditConfigure, .compact, .connPoolSync, .dropConnections, .flushRouterConfig,
                .fsync, .invalidateUserCache, .killAnyCursor, .killAnySession, .killop, .logRotate, .oidReset,
                .oidcListKeys, .oidcRefreshKeys, .replSetResizeOplog, .resync, .rotateCertificates, .setParameter,
                .shutdown, .touch, .trafficRecord, .unlock,
            ]),
        Privilege(.databases, [.killCursors]),
    ]

    private static let clusterAdmin =
        clusterMonitor + clusterManager + hostManager + [Privilege(.databases, [.dropDatabase])]

    private static let backup =
        configAndLocal([.find]) + [
            Privilege(.everything, [.collStats, .listCollections, .listIndexes, .listSearchIndexes]),
            Privilege(
                .cluster,
                [
                    .appendOplogNote, .getParameter, .listDatabases, .readBackupFile, .serverStatus,
                    .setUserWriteBlockMode, .useUUID,
                ]),
            Privilege(.databases, [.find]), Privilege(.collections("system.js"), [.find]),
            Privilege(.collections("system.users"), [.find]), Privilege(.collections("system.profile"), [.find]),
            Privilege(.collection(database: "admin", "system.roles"), [.find]),
            Privilege(.collection(database: "admin", "system.version"), [.find]),
            Privilege(.collection(database: "config", "settings"), [.find, .insert, .update]),
        ]

    private static let restore =
        configAndLocal(restoring) + [
            Privilege(
                .cluster,
                [.applyOps, .bypassWriteBlockingMode, .forceUUID, .getParameter, .setUserWriteBlockMode, .useUUID]),
            Privilege(.everything, [.listCollections]), Privilege(.databases, restoring + userAdmin),
            Privilege(.collections("system.js"), restoring), Privilege(.collections("system.views"), [.dropCollection]),
            Privilege(.collection(database: "admin", "system.version"), restoring + [.find]),
            Privilege(.collection(database: "admin", "tempusers"), [.find]),
            Privilege(.collection(database: "admin", "temproles"), [.find]),
        ]

    private static let root = [
        anyDatabase(readWrite), userAdminAnyDatabase, databaseAdminAnyDatabase, clusterAdmin, backup, restore,
        [
            Privilege(.everything, [.validate]),
            Privilege(.cluster, [.bypassDefaultMaxTimeMS, .issueDirectShardOperations, .useTenant]),
        ],
    ].flatMap(\.self)
}
