import CairnBase
import CairnFiles
import CairnProtocol
import CairnRaft
import CairnRouter

/// A data folder made for a node that joins a running cluster: all that it has to know is in it, so that `cairn serve
/// --data DIR` needs no configuration.
public enum NodeFolder {
    /// What a node makes in its folder; the identity last, which says whose the rest is.
    static let ownNames = ["groups", "raft", "spill", "keyring", "layout", RescueRequest.fileName, "LOCK", "NODE_ID"]

    /// Makes the folder of a node that the cluster has taken in.
    ///
    /// - Parameters:
    ///   - life: which life of the cluster it is.
    ///   - layout: the one that holds the node.
    /// - Throws: ``ConfigurationError`` when the folder belongs to another node; what the file system says.
    public static func prepare(
        _ directory: String, node: NodeID, cluster: String, life: ClusterLife = .first, layout: ClusterLayout
    ) throws {
        let fileSystem = PosixFileSystem()
        try fileSystem.createDirectory(directory)
        var identity = NodeIdentity(
            cluster: cluster, node: node, groups: layout.dataGroups.count, replicas: layout.replicas,
            founders: layout.founders)
        identity.life = life
        // The cluster's number of replicas may have changed since an earlier try.
        if let earlier = try NodeIdentity.read(in: directory, fileSystem) { identity.replicas = earlier.replicas }
        guard try identity.claim(directory, fileSystem).life == life else {
            throw ConfigurationError(
                key: "node.data",
                problem: "\(directory) was made in another life of the cluster, which was recovered since",
                fix: "name an empty folder, or one that is not there")
        }
        try StoredLayout.write(layout, in: directory, fileSystem)
    }

    /// Whether a node may join with this folder: it is not there, it is empty, or it was made for a joining node before.
    public static func mayJoin(with directory: String) throws -> Bool {
        let fileSystem = PosixFileSystem()
        return try !fileSystem.exists(directory) || fileSystem.list(directory).allSatisfy(isNoData)
            || configuration(of: directory) != nil
    }

    private static func isNoData(_ name: String) -> Bool {
        name == "lost+found" || name == "LOCK" || name == "headroom" || name.hasPrefix("set-aside-")
    }

    /// The node that a folder belongs to; nil for none.
    public static func owner(of directory: String) throws -> NodeID? {
        try NodeIdentity.read(in: directory, PosixFileSystem())?.node
    }

    /// Makes the folder if it is missing, and sees that a file can be made in it and that no node runs there.
    public static func checkUsable(_ directory: String) throws {
        try PosixFileSystem().createDirectory(directory)
        try PosixFileSystem().lock("\(directory)/LOCK").release()
    }

    /// Whether a node runs in the folder.
    public static func isInUse(_ directory: String) throws -> Bool {
        do throws(FileError) { try PosixFileSystem().lock("\(directory)/LOCK").release() } catch {
            guard error.code == .locked else { throw error }
            return true
        }
        return false
    }

    /// Gives a node that is down the layout that has its new addresses. One that runs hears of it by itself.
    ///
    /// - Returns: whether the node runs.
    public static func update(_ directory: String, to layout: ClusterLayout) throws -> Bool {
        let fileSystem = PosixFileSystem()
        guard try !isInUse(directory) else { return true }
        let lock = try NodeStorage.lock(directory, on: fileSystem)
        defer { lock.release() }
        if try StoredLayout.read(in: directory, fileSystem)?.version ?? 0 <= layout.version {
            try StoredLayout.write(layout, in: directory, fileSystem)
        }
        return false
    }

    /// Moves what a node has left in a folder into a new one within it. Deletes nothing, and may be repeated.
    ///
    /// - Returns: where it is now; nil when the folder is no node's.
    public static func setAside(in directory: String) throws -> String? {
        try setAside(in: directory, PosixFileSystem())
    }

    static func setAside(in directory: String, _ fileSystem: any FileSystem) throws -> String? {
        guard let node = try NodeIdentity.read(in: directory, fileSystem)?.node else { return nil }
        let aside = "\(directory)/set-aside-node-\(node.rawValue)"
        try fileSystem.createDirectory(aside)
        for name in ownNames where try name != "LOCK" && fileSystem.exists("\(directory)/\(name)") {
            try fileSystem.rename("\(directory)/\(name)", to: "\(aside)/\(name)")
            try fileSystem.synchronizeDirectory(aside)
            try fileSystem.synchronizeDirectory(directory)
        }
        return aside
    }

    /// The configuration that a folder holds by itself: who the node is, and the cluster as it was last seen; nil when it does
    /// not. A standalone node has no peer to agree with, and goes by its settings alone.
    static func configuration(of directory: String) throws -> NodeConfiguration? {
        let fileSystem = PosixFileSystem()
        guard let identity = try NodeIdentity.read(in: directory, fileSystem),
            let layout = try StoredLayout.read(in: directory, fileSystem), !layout.isStandalone
        else { return nil }
        if layout.hasRemoved(identity.node) { throw ConfigurationError.removed(identity.node) }
        var result = NodeConfiguration(standaloneIn: directory)
        result.node = identity.node
        result.clusterName = identity.cluster
        result.dataGroups = identity.groups
        result.replicas = identity.replicas
        result.nodes = try layout.nodes.map { node in
            guard let address = NodeAddress(node) else {
                throw ConfigurationError(
                    key: "node.data", problem: "the layout in \(directory) has an address that cannot be read",
                    fix: "copy the file 'layout' from another node")
            }
            return address
        }
        result.founders = identity.founders
        return result
    }
}

extension ClusterLayout {
    /// The nodes with which the cluster began, as far as groups remember them.
    var founders: [NodeID] { Set(groups.flatMap(\.founders)).sorted() }
}
