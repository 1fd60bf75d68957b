/// Who may give a command, or ask an operation of a group.
package enum Access: Hashable, Sendable {
    /// Whoever is connected: drivers ask it before they log in.
    case anyone
    /// Whoever is logged in, with whichever rights. What it touches is the caller's own.
    case anyUser
    /// Who may do all of these on the collection that it names.
    case collection([Action])
    /// Who may do all of these on its database.
    case database([Action])
    /// Who may do all of these on the cluster.
    case cluster([Action])
    /// The cluster's own nodes, over the peer port.
    case nodes

    /// MongoDB's privilege actions, by the names of its manual's page "Privilege Actions".
    package enum Action: String, Sendable {
        case find, insert, update, remove
        case createCollection, dropCollection, dropDatabase, renameCollectionSameDB, convertToCapped, collMod, compact
        case createIndex, dropIndex, listIndexes, listCollections, listDatabases
        case collStats, dbStats, validate, planCacheWrite, planCacheIndexFilter, enableProfiler, viewUser
        case enableSharding, addShard, removeShard, listShards, moveChunk
        case serverStatus, hostInfo, getCmdLineOpts, getLog, logRotate, top, fsync, getParameter, setParameter
        case inprog, killop, killAnySession
    }
}

extension GroupOperation {
    /// Who may ask it. A routing client asks groups itself, so it needs what the command behind the operation needs.
    package var access: Access {
        switch self {
        case .find, .count, .distinct, .aggregate, .explain, .changes: .collection([.find])
        case .insert: .collection([.insert])
        case .update: .collection([.update])
        case .delete: .collection([.remove])
        case .findAndModify: .collection([.find, .update])
        case .installDescriptor, .quiesce: .collection([.collMod])
        case .adopt: .collection([.insert, .remove])
        case .dropCollection: .collection([.dropCollection])
        case .buildIndex: .collection([.createIndex])
        case .statistics: .collection([.collStats])
        case .validate: .collection([.validate])
        case .getMore, .killCursors, .interrupt, .checkExecuted, .promiseReadVersion, .members: .anyUser
        case .expireSessions, .expireDocuments, .closeVersion, .releaseIfEmpty: .nodes
        }
    }
}
