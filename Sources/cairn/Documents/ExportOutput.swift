import CairnBSON
import CairnExchange
import Foundation
import SystemPackage

/// Where an export writes. A file is `NAME.partial` until it is whole, so that half of one is never taken for all.
///
/// Each batch is compressed by itself, so the file can be cut behind any batch and continued.
final class ExportOutput {
    /// Behind a batch.
    struct Position: Codable {
        var documents = 0
        var bytes: Int64 = 0
    }

    /// The absolute name of the file while it is written; nil for a pipe or a device.
    let partialPath: String?
    private(set) var position = Position()
    private let path: String
    private let descriptor: FileDescriptor
    private let encoder: DocumentEncoder
    private let compression: Compression?

    /// - Parameter path: `-` for the standard output.
    convenience init(path: String, encoder: DocumentEncoder, compression: Compression?) throws {
        let target = Self.replaceableFile(at: path)
        let partialPath = target.map { "\($0).partial" }
        let descriptor = path == "-" ? .standardOutput : try Self.open(partialPath ?? path, isPartial: target != nil)
        self.init(
            descriptor, path: target ?? path, partialPath: partialPath, encoder: encoder, compression: compression)
    }

    /// A file for BSON that is to be read back.
    static func spool(beside path: String) throws -> ExportOutput {
        let name = replaceableFile(at: path).map { "\($0).bson.partial" }
        return ExportOutput(
            try name.map { try open($0, isPartial: true) } ?? .temporary(), path: path, partialPath: name,
            encoder: DocumentEncoder(format: .bson), compression: .zstd)
    }

    private init(
        _ descriptor: FileDescriptor, path: String, partialPath: String?, encoder: DocumentEncoder,
        compression: Compression?
    ) {
        (self.descriptor, self.path, self.partialPath) = (descriptor, path, partialPath)
        (self.encoder, self.compression) = (encoder, compression)
    }

    /// The file that a path leads to, or would make; nil for what a rename must not replace, such as a device.
    private static func replaceableFile(at path: String) -> String? {
        var status = stat()
        // Safety: `status` lives through the call, which fills it.
        guard path != "-", !path.hasPrefix("/dev/std"),
            unsafe stat(path, &status) != 0 || status.st_mode & S_IFMT == S_IFREG
        else { return nil }
        return URL(filePath: path).resolvingSymlinksInPath().path
    }

    private static func open(_ path: String, isPartial: Bool) throws -> FileDescriptor {
        let descriptor: FileDescriptor
        do {
            // Only its owner reads it until it is whole, for it may replace a file that others must not read.
            descriptor =
                try isPartial
                ? .open(FilePath(path), .readWrite, options: [.create, .noFollow], permissions: .ownerReadWrite)
                : .open(FilePath(path), .writeOnly, options: .append)
        } catch {
            throw NodeCommandFailure("\(path) cannot be written: \(error)")
        }
        guard !isPartial || flock(descriptor.rawValue, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK else {
            throw NodeCommandFailure("another export is writing \(path)")
        }
        return descriptor
    }

    /// Whether the file still has what an interrupted export had written.
    func reaches(_ position: Position) -> Bool { (try? descriptor.seek(offset: 0, from: .end)) ?? 0 >= position.bytes }

    /// Goes on at that position, or begins anew.
    func begin(at earlier: Position?) throws {
        position = earlier ?? Position()
        if partialPath != nil {
            try descriptor.resize(to: position.bytes)
            try descriptor.seek(offset: position.bytes, from: .start)
        }
        if earlier == nil { try write(encoder.header) }
    }

    func append(_ documents: [Document]) throws {
        var bytes: [UInt8] = []
        for (index, document) in documents.enumerated() {
            encoder.append(document, isFirst: position.documents + index == 0, to: &bytes)
        }
        try write(bytes)
        position.documents += documents.count
    }

    /// Returns when ``position`` would outlast a power cut.
    func synchronize() throws {
        guard partialPath != nil, fdatasync(descriptor.rawValue) != 0 else { return }
        throw NodeCommandFailure("the output cannot be written: \(Errno(rawValue: errno))")
    }

    /// Ends the file and gives it its name, with the permissions of the file that it replaces or those of a new one.
    func finish() throws {
        try write(encoder.footer)
        // An empty file is no gzip.
        if position.bytes == 0, let compression { try descriptor.writeOrLeave(compression.compress([])) }
        guard let partialPath else { return }
        try synchronize()
        var status = stat()
        let mask = umask(0o077)
        umask(mask)
        // Safety: `status` and the two names live through the calls.
        fchmod(descriptor.rawValue, unsafe stat(path, &status) == 0 ? status.st_mode & 0o777 : 0o666 & ~mask)
        guard unsafe rename(partialPath, path) == 0 else {
            throw NodeCommandFailure("\(partialPath) cannot be renamed to \(path): \(Errno(rawValue: errno))")
        }
    }

    func discard() { if let partialPath { try? FileManager.default.removeItem(atPath: partialPath) } }

    /// Gives `body` the documents of a spool in batches.
    func readBack(showing name: String, _ body: ([Document]) throws -> Void) throws {
        try descriptor.seek(offset: 0, from: .start)
        let (source, progress) = (FileSource(descriptor), ProgressLines(total: UInt64(position.bytes)))
        defer { progress.clear() }
        var reader = BSONReader(try DecompressingSource(source))
        var (batch, bytes) = ([Document](), 0)
        while case .document(let document)? = try reader.next()?.content {
            batch.append(document)
            bytes += document.byteCount
            guard bytes >= 4 << 20 else { continue }
            try body(exchange(&batch, with: []))
            bytes = 0
            progress.show(source.offset, about: name)
        }
        try body(batch)
    }

    private func write(_ bytes: [UInt8]) throws {
        guard !bytes.isEmpty else { return }
        let stored = compression?.compress(bytes) ?? bytes
        try descriptor.writeOrLeave(stored)
        position.bytes += Int64(stored.count)
    }
}
