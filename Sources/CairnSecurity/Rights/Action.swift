/// What a privilege allows, by the names of MongoDB's "Privilege Actions".
///
/// Many stand for commands that Cairn does not have. They are known all the same, so roles that were written for
/// MongoDB can be made here. Actions are stored by name; their numbers mean nothing outside one process.
package enum Action: UInt8, CaseIterable, Sendable {
    case addShard, allCollectionStats, analyze, analyzeShardKey, anyAction, appendOplogNote, applicationMessage
    case applyOps, auditConfigure, authSchemaUpgrade, bypassDefaultMaxTimeMS, bypassDocumentValidation
    case bypassWriteBlockingMode, changeCustomData, changeOwnCustomData, changeOwnPassword, changePassword
    case changeStream, checkMetadataConsistency, cleanupOrphaned, cleanupStructuredEncryptionData, clearJumboFlag
    case closeAllDatabases, collMod, collStats, compact, compactStructuredEncryptionData, configureQueryAnalyzer
    case connPoolStats, connPoolSync, containerDelete, containerInsert, convertToCapped, cpuProfiler, createCollection
    case createIndex, createRole, createSearchIndexes, createUser, dbCheck, dbHash, dbStats, dropCollection
    case dropConnections, dropDatabase, dropIndex, dropRole, dropSearchIndex, dropUser, enableProfiler, enableSharding
    case exportCollection, find, flushRouterConfig, forceUUID, fsync, getClusterParameter, getCmdLineOpts
    case getDatabaseVersion, getDefaultRWConcern, getLog, getParameter, getShardMap, getShardVersion
    case getTransitionToDedicatedConfigServerStatus, grantRole, hostInfo, impersonate, importCollection, indexStats
    case inprog, insert, `internal`, invalidateUserCache, issueDirectShardOperations, killAnyCursor, killAnySession
    case killCursors, killop, listCachedAndActiveUsers, listClusterCatalog, listCollections, listDatabases
    case listExtensions, listIndexes, listSampledQueries, listSearchIndexes, listSessions, listShards, logRotate
    case moveChunk, moveCollection, netstat, oidReset, oidcListKeys, oidcRefreshKeys, performRawDataOperations
    case planCacheIndexFilter, planCacheRead, planCacheWrite, querySettings, queryStatsRead, queryStatsReadTransformed
    case reIndex, readBackupFile, refineCollectionShardKey, remove, removeShard, renameCollectionSameDB
    case replSetConfigure, replSetGetConfig, replSetGetStatus, replSetResizeOplog, replSetStateChange
    case reshardCollection, resync, revokeRole, rewriteCollection, rotateCertificates, serverStatus
    case setAuthenticationRestriction, setClusterParameter, setDefaultRWConcern, setFeatureCompatibilityVersion
    case setParameter, setUserWriteBlockMode, shardDrainingStatus, shardedDataDistribution, shardingState, shutdown
    case splitChunk, splitVector, storageDetails, top, touch, trafficRecord, transitionFromDedicatedConfigServer
    case transitionToDedicatedConfigServer, unlock, unshardCollection, update, updateSearchIndex, useTenant, useUUID
    case validate, viewRole, viewUser

    package var name: String { Self.names[Int(rawValue)] }

    package init?(name: String) {
        guard let action = Self.byName[name] else { return nil }
        self = action
    }

    private static let names = allCases.map { "\($0)" }
    private static let byName = Dictionary(uniqueKeysWithValues: zip(names, allCases))
}

/// A set of actions in 256 bits, so that a check is a few instructions.
package struct Actions: Hashable, Sendable, ExpressibleByArrayLiteral {
    private var bits = SIMD4<UInt64>.zero

    package init(arrayLiteral actions: Action...) { self.init(actions) }

    package init(_ actions: some Sequence<Action>) {
        for action in actions { insert(action) }
    }

    static let all = Actions(Action.allCases)

    package mutating func insert(_ action: Action) {
        bits[Int(action.rawValue >> 6)] |= 1 << UInt64(action.rawValue & 63)
    }

    package var isEmpty: Bool { bits == .zero }

    package func contains(_ other: Actions) -> Bool { bits & other.bits == other.bits }

    package static func + (left: Actions, right: Actions) -> Actions {
        var sum = left
        sum.bits |= right.bits
        return sum
    }

    package static func - (left: Actions, right: Actions) -> Actions {
        var rest = left
        rest.bits &= ~right.bits
        return rest
    }

    /// In the order of the alphabet.
    var names: [String] { Action.allCases.filter { contains([$0]) }.map(\.name) }
}
