import CairnDefects
import CairnFiles
import CairnRaft

/// The life of segments: begun, sealed, given up, recycled.
extension SharedLog {
    static func segmentName(_ number: UInt32) -> String {
        let digits = String(number)
        return "segment-" + String(repeating: "0", count: max(0, 10 - digits.count)) + digits
    }

    static func segmentNumber(_ name: String) -> UInt32? {
        guard name.hasPrefix("segment-"), !name.hasSuffix(".new") else { return nil }
        return UInt32(name.dropFirst("segment-".count))
    }

    static let sparePrefix = "spare-"

    /// Begins segment `number`, in the place of a spare if there is one.
    static func begin(
        _ number: UInt32, previousEnd: UInt64, in directoryPath: String, spares: inout [String], fill: Int,
        fileSystem: any FileSystem
    ) throws(FileError) -> RecordLogWriter {
        let path = directoryPath + "/" + segmentName(number)
        let header = RecordLogHeader(
            kind: kind, number: UInt64(number), fileID: fileSystem.makeFileID(), note: previousEnd)
        if let spare = spares.popLast() {
            return try RecordLogWriter.recycle(spare, as: path, header: header, syncsEachWrite: true, in: fileSystem)
        }
        return try RecordLogWriter.create(
            path, header: header, preallocate: fill, syncsEachWrite: true, in: fileSystem)
    }

    /// Seals the segment that is written and begins the next.
    func rotate(_ state: inout WriterState) throws(SharedLogError) {
        // The next segment's header vouches for everything in this one.
        if !state.segment.hasFailed { try sync(&state) }
        let number = state.number + 1
        let spares = state.spares
        do throws(FileError) {
            let next = try Self.begin(
                number, previousEnd: state.segment.position, in: directoryPath, spares: &state.spares, fill: 0,
                fileSystem: fileSystem)
            try? state.segment.close()
            state.segment = next
            state.number = number
            state.marked = 0
        } catch {
            guard error.code == .outOfSpace else {
                state.failure = SharedLogError(.writeFailed, error)
                throw state.failure!
            }
            state.spares = spares
            throw SharedLogError(.outOfSpace, error)
        }
        let segment = LogSegment(
            number: number, path: state.segment.path, fileID: state.segment.header.fileID,
            cipher: state.segment.cipher, end: state.segment.position)
        directory.withLock { $0.segments.append(segment) }
    }

    /// Gives up segments from the oldest on, as long as nobody needs them or what is needed is little.
    ///
    /// - Parameter isCopyDue: false puts off the copying of entries, if that can wait.
    func reclaim(_ state: inout WriterState, isCopyDue: Bool = true) throws(SharedLogError) {
        for _ in 0..<options.segmentsReclaimedAtOnce {
            let current = state.number
            let oldest = directory.withLock { directory -> LogSegment? in
                guard let oldest = directory.segments.first, oldest.number != current, oldest.pins == 0 else {
                    return nil
                }
                if oldest.liveBytes > 0, !options.defects.contains(.giveUpSegmentInUse) {
                    let few = oldest.liveBytes <= options.segmentBytes / options.copiedPartDivisor
                    guard directory.segments.count > options.segmentsBeforeCopying,
                        few || directory.isMostlyDead(options)
                    else { return nil }
                }
                return oldest
            }
            guard let oldest else {
                state.reclaimsSince = nil
                return
            }
            state.reclaimsSince = state.reclaimsSince ?? current
            let isInTime = canCopiesWait(state)
            if isInTime, oldest.liveBytes > 0 {
                guard isCopyDue else { break }
                state.copiesEarned = max(0, state.copiesEarned - priceOfCopy)
            }
            let bytesMax = min(options.bytesCopiedAtOnce, isInTime ? options.bytesCopiedAtOnceInTime : .max)
            do throws(SharedLogError) {
                if !options.defects.contains(.giveUpSegmentInUse),
                    try !copyForward(from: oldest, &state, bytesMax: bytesMax)
                {
                    break
                }
            } catch {
                // Without room the segment stays; writes may still find room in the present one.
                if error.code == .outOfSpace { return }
                throw error
            }
            guard try release(oldest, &state) else { return }
        }
        state.mayReclaim = true
    }

    /// Gives up the next segments that appends have left; false when there are no more. For the idle log thread.
    ///
    /// - Parameter isBusy: whether the next batch is expected soon. Then only so much is copied as appends have
    ///   written: one copy after the other would have the disk, and every commit would wait behind one.
    func reclaimMore(isBusy: Bool = false) -> Bool {
        writer.withLock { state in
            guard state.mayReclaim, state.failure == nil else { return false }
            if isBusy, state.copiesEarned < priceOfCopy, canCopiesWait(state) { return false }
            state.mayReclaim = false
            // An error is kept in the state, and the owner of the next batch hears of it.
            try? reclaim(&state)
            return state.mayReclaim
        }
    }

    /// False once the log has grown by a segment meanwhile, or the disk needs the room.
    private func canCopiesWait(_ state: WriterState) -> Bool { state.reclaimsInTime && hasRoomForSpares }

    /// What appends have to write for one step of copying; nothing where it is not cut into steps.
    var priceOfCopy: Int { options.bytesCopiedAtOnceInTime == .max ? 0 : options.bytesCopiedAtOnceInTime }

    /// Takes `segment` out of the log and keeps its file as a spare. False if it is needed after all.
    func release(_ segment: LogSegment, _ state: inout WriterState) throws(SharedLogError) -> Bool {
        let mayGo = directory.withLock { directory in
            guard directory.segments.first?.number == segment.number, directory.segments[0].pins == 0,
                directory.segments[0].liveBytes == 0 || options.defects.contains(.giveUpSegmentInUse)
            else { return false }
            directory.segments.removeFirst()
            return true
        }
        guard mayGo else { return false }
        do throws(FileError) {
            // Nobody counts spares among the files under a key, so none may outlast its key.
            let isUnderActiveKey = segment.cipher?.label.keyID == fileSystem.keyring?.activeID
            if state.spares.count < options.sparesMax, isUnderActiveKey, hasRoomForSpares {
                state.sparesMade += 1
                let spare = directoryPath + "/" + Self.sparePrefix + String(state.sparesMade)
                try fileSystem.rename(segment.path, to: spare)
                // Before the file is written over, no name may say that it is still this segment.
                try fileSystem.synchronizeDirectory(directoryPath)
                state.spares.append(spare)
            } else {
                try fileSystem.remove(segment.path)
                try fileSystem.synchronizeDirectory(directoryPath)
            }
        } catch {
            state.failure = SharedLogError(.writeFailed, error)
            throw state.failure!
        }
        return true
    }

    /// Removes the spares that hold records in the clear or under an older key, where data is encrypted.
    static func removeStale(_ spares: inout [String], _ fileSystem: any FileSystem) throws(FileError) {
        guard let active = fileSystem.keyring?.activeID else { return }
        for spare in spares where try RecordLogWriter.holdsRecords(spare, notUnder: active, in: fileSystem) {
            try fileSystem.remove(spare)
            spares.removeAll { $0 == spare }
            try fileSystem.synchronizeDirectory(type(of: fileSystem).directory(of: spare))
        }
    }

    private var hasRoomForSpares: Bool {
        Self.hasRoomForSpares(in: directoryPath, options, fileSystem)
    }

    /// Whether the disk is so far from full that a segment more or less does not matter.
    static func hasRoomForSpares(
        in directoryPath: String, _ options: SharedLogOptions, _ fileSystem: any FileSystem
    ) -> Bool {
        guard let free = try? fileSystem.freeSpace(at: directoryPath) else { return true }
        return free >= options.spaceReserveBytes + 2 * UInt64(options.segmentBytes)
    }

    /// Does a small part of getting a spare segment ready; false when there is nothing left to do.
    ///
    /// For the log thread while nobody waits: at most one mebibyte of zeros and a sync.
    public func prepareSpare() -> Bool { prepareSpare(isBusy: false) }

    /// - Parameter isBusy: whether the next batch is expected soon, and would wait behind the zeros.
    func prepareSpare(isBusy: Bool) -> Bool {
        writer.withLock { state in
            guard options.fillsAhead, state.failure == nil else { return false }
            guard state.spares.isEmpty else {
                // One that rests half filled is not looked at below. A log that has no room is soon idle.
                if !isBusy, state.filling != nil, !hasRoomForSpares { giveUpFilling(&state) }
                return false
            }
            let step = isBusy ? zerosDue(state) : Self.zerosAtOnce
            guard step > 0 else { return false }
            state.zerosEarned -= min(state.zerosEarned, step)
            do throws(FileError) {
                if state.filling == nil {
                    guard hasRoomForSpares else { return false }
                    state.sparesMade += 1
                    let path = directoryPath + "/" + Self.sparePrefix + String(state.sparesMade)
                    // Past the page cache: nobody reads the zeros, and a write that comes waits while pages are found.
                    state.filling = (try fileSystem.createStream(path), path, 0)
                }
                guard let (file, path, bytes) = state.filling else { return false }
                guard hasRoomForSpares else { throw FileError(.outOfSpace, .write, path: path) }
                let part = min(UInt64(options.segmentBytes) - bytes, step)
                try file.write([UInt8](repeating: 0, count: Int(part)), at: bytes)
                try file.synchronizeData()
                state.filling!.bytes += part
                if bytes + part < UInt64(options.segmentBytes) { return true }
                state.filling = nil
                state.spares.append(path)
                try file.close()
            } catch {
                giveUpFilling(&state)
            }
            return false
        }
    }

    /// A spare is a convenience; without it, segments grow as they are written.
    private func giveUpFilling(_ state: inout WriterState) {
        if let path = state.filling?.path { try? fileSystem.remove(path) }
        state.filling = nil
    }

    private static let zerosAtOnce: UInt64 = 1 << 20
    static let zerosOfShortStep: UInt64 = 256 << 10
    /// A little less than a piece of a large document.
    private static let longAppendBytes = 224 << 10

    /// Only short appends pay for zeros, with twice what they write. Long ones gain little from them, and have the
    /// disk busy enough. So a spare that a large write has left behind catches up bit by bit.
    func earnZeros(forAppendOf bytes: Int, _ state: inout WriterState) {
        guard bytes < Self.longAppendBytes else { return }
        state.zerosEarned = min(Self.zerosAtOnce, state.zerosEarned + 2 * UInt64(bytes + 4_096))
    }

    /// Between batches a spare only keeps a little ahead of the segment that it is to follow, in small steps while
    /// those are enough. Filled in one go, it would delay every commit meanwhile.
    private func zerosDue(_ state: WriterState) -> UInt64 {
        let (filled, written) = (state.filling?.bytes ?? 0, state.segment.position)
        // An old segment that is being emptied will be the spare, and costs no zeros. If it is not by the middle of
        // this one, twice what appends write is still enough.
        if state.reclaimsSince != nil, written < options.segmentBytes / 2 { return 0 }
        guard filled < written + written / 8 else { return 0 }
        let isFarBehind = filled + UInt64(options.segmentBytes / 4) < written
        if isFarBehind, state.zerosEarned >= Self.zerosAtOnce { return Self.zerosAtOnce }
        return state.zerosEarned >= Self.zerosOfShortStep ? Self.zerosOfShortStep : 0
    }
}

extension LogDirectory {
    /// Whether the log has grown long and less than half of it is needed: then even a full segment is worth copying, for it
    /// will not be the oldest again before the whole log has been written once more.
    fileprivate func isMostlyDead(_ options: SharedLogOptions) -> Bool {
        guard segments.count > 2 * options.segmentsBeforeCopying else { return false }
        var bytes: UInt64 = 0
        var live: UInt64 = 0
        for segment in segments {
            bytes += segment.end
            live += UInt64(segment.liveBytes)
        }
        return live * 2 < bytes
    }
}
