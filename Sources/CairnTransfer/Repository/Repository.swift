import CairnBSON
import CairnExchange
import CairnFiles
import CairnScheduling

/// The backups at one place. Every object but the label is BSON documents in one zstd frame, sealed if there is a key.
package struct Repository: Sendable, CustomStringConvertible {
    /// The master key, and the one before it while it is being changed.
    package struct Keys: Sendable {
        let master: MasterKey?
        let previous: MasterKey?

        package init(_ master: MasterKey? = nil, previous: MasterKey? = nil) {
            (self.master, self.previous) = (master, previous)
        }
    }

    /// The one object in the clear, as Extended JSON.
    private struct Label: Codable {
        var format = Repository.format
        var id = String(UInt64.random(in: 1 << 63 ... .max), radix: 16)
        /// The repository's key, locked with the master key.
        var key: Binary?
    }

    private static let format = 1
    private static let labelName = "cairn-backups.json"
    /// zstd's fastest. The default saves a tenth more, and takes half as long again.
    private static let compressionLevel: Int32 = 1

    let store: any ObjectStore
    package let id: String
    private let cipher: ObjectCipher?

    package var description: String { store.description }
    package var isEncrypted: Bool { cipher != nil }

    /// - Parameter creating: whether to begin one where there is none. It is encrypted if there is a master key.
    package init(_ store: any ObjectStore, keys: Keys, creating: Bool = false) async throws {
        var bytes = try await store.get(Self.labelName)
        if bytes == nil, creating {
            guard try await store.list("backups/", after: "").isEmpty else {
                throw TransferError("\(store) has backups and has lost \(Self.labelName): name another place")
            }
            let label = Label(key: keys.master.map { Binary(ObjectCipher().locked(with: $0)) })
            try await store.put(try Self.encode(label), as: Self.labelName, onlyIfAbsent: true)
            bytes = try await store.get(Self.labelName)
        }
        guard let bytes else { throw TransferError("there are no backups at \(store): it has no \(Self.labelName)") }
        guard let document = try? ExtendedJSON.document(from: String(decoding: bytes, as: UTF8.self)),
            let format = document["format"]?.intExactly
        else { throw TransferError("\(store)/\(Self.labelName) is damaged") }
        guard format == Self.format, var label = try? BSONDecoder().decode(Label.self, from: document) else {
            throw TransferError("\(store) has format \(format), and this release reads \(Self.format): use a newer one")
        }
        (self.store, id) = (store, label.id)
        switch (label.key.map { Array($0.data) }, keys.master) {
        case (nil, nil): cipher = nil
        case (nil, _?):
            throw TransferError("the backups at \(store) are not encrypted: name another place for encrypted ones")
        case (_?, nil):
            throw TransferError("the backups at \(store) are encrypted: give the master key with --key-file")
        case (let locked?, let master?):
            if let opened = ObjectCipher(locked: locked, with: master) {
                cipher = opened
                return
            }
            guard let opened = keys.previous.flatMap({ ObjectCipher(locked: locked, with: $0) }) else {
                throw TransferError(
                    "the backups at \(store) have another master key; to change it, give that as the previous key"
                )
            }
            (cipher, label.key) = (opened, Binary(opened.locked(with: master)))
            try await store.put(try Self.encode(label), as: Self.labelName, onlyIfAbsent: false)
        }
    }

    private static func encode(_ label: Label) throws -> [UInt8] {
        Array((ExtendedJSON.string(from: try BSONEncoder().encode(label)) + "\n").utf8)
    }

    /// Stores the documents that `content` makes, on another thread.
    @discardableResult
    func write(_ name: String, _ content: @escaping @Sendable () throws -> [UInt8]) async throws -> StoredObject {
        let (bytes, checksum) = try await WorkerPools.offload { [cipher] in
            Result {
                let packed = Compression.zstd.compress(try content(), level: Self.compressionLevel)
                let bytes = cipher?.seal(packed, named: name) ?? packed
                return (bytes, XXH64.hash(bytes))
            }
        }.get()
        try await store.put(bytes, as: name, onlyIfAbsent: false)
        return StoredObject(name: name, bytes: bytes.count, checksum: Int64(bitPattern: checksum))
    }

    /// - Returns: nil if there is no such object.
    /// - Throws: ``DamagedObject``.
    func read(_ name: String, checksum: Int64? = nil) async throws -> [Document]? {
        guard let bytes = try await store.get(name) else { return nil }
        return try await WorkerPools.offload {
            Result {
                do {
                    guard checksum.map({ UInt64(bitPattern: $0) == XXH64.hash(bytes) }) ?? true else {
                        throw TransferError("its checksum is wrong")
                    }
                    return try unpack(bytes, named: name)
                } catch { throw DamagedObject(path: "\(self)/\(name)", problem: "is damaged: \(error)") }
            }
        }.get()
    }

    /// The same for an object that has to be there.
    func require(_ name: String, checksum: Int64? = nil) async throws -> [Document] {
        guard let documents = try await read(name, checksum: checksum) else {
            throw DamagedObject(path: "\(self)/\(name)", problem: "is missing")
        }
        return documents
    }

    private func unpack(_ bytes: [UInt8], named name: String) throws -> [Document] {
        guard let packed = cipher.map({ $0.open(bytes, named: name) }) ?? bytes else {
            throw TransferError("it was not sealed with this repository's key, under this name")
        }
        guard Compression(beginning: packed[...]) == .zstd else { throw TransferError("it is no zstd frame") }
        let source = try DecompressingSource(MemorySource(packed[...]))
        var content: [UInt8] = []
        while let piece = try source.read() { content += piece }
        var (documents, rest): ([Document], ArraySlice<UInt8>) = ([], content[...])
        while !rest.isEmpty {
            let document = try Document(validatingStructure: rest.prefix(try Document.byteCount(prefixOf: rest)))
            documents.append(document)
            rest.removeFirst(document.byteCount)
        }
        return documents
    }
}

/// An object as a manifest names it.
struct StoredObject: Codable, Hashable, Sendable {
    let name: String
    let bytes: Int
    /// XXH64 of the stored bytes.
    let checksum: Int64
}

/// An object that is missing, or not as it was written.
struct DamagedObject: Error, CustomStringConvertible {
    let path: String
    let problem: String

    var description: String { "\(path) \(problem)" }
}
