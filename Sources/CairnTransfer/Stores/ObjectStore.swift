/// Where backups are kept: objects that are written whole, under names such as `data/NAME`.
package protocol ObjectStore: Sendable, CustomStringConvertible {
    /// On return the object is durable. Whoever reads it meanwhile gets all of the former one, or all of this.
    ///
    /// - Parameter onlyIfAbsent: whether an object that has the name stays as it is.
    func put(_ bytes: [UInt8], as name: String, onlyIfAbsent: Bool) async throws
    /// - Returns: nil if there is none.
    func get(_ name: String) async throws -> [UInt8]?
    /// The whole names of the objects that begin with `prefix`, which has a folder, and sort behind `after`. In order.
    func list(_ prefix: String, after: String) async throws -> [String]
    /// It is no error if there is none.
    func delete(_ name: String) async throws
}

/// The store at a folder's path, or at `s3://BUCKET/PREFIX`.
package func objectStore(at place: String, environment: [String: String]) throws(TransferError) -> any ObjectStore {
    if place.hasPrefix("s3://") { return S3Store(try S3Location(place, environment: environment)) }
    guard !place.isEmpty, !place.contains("://") else {
        throw TransferError("'\(place)' is no place for backups: name a folder, or s3://BUCKET/PREFIX")
    }
    return FolderStore(path: place)
}
