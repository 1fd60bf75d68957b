import Glibc

/// Whether the machine has processors to spare, from what the kernel counts in the first line of `/proc/stat`.
///
/// Other threads take work over from a busy loop only then: where all processors are at work anyhow, the way there and
/// back is all that comes of it. What they do with work that they have taken over counts as idle, or that would end it.
struct IdleCores {
    /// The share of all processors' time that has to be idle.
    private static let enough = 0.2

    private(set) var areThere = false
    private var last: (idle: UInt64, all: UInt64)?

    /// Takes in the counters, `cpu  USER NICE SYSTEM IDLE IOWAIT …` in ticks of 10 ms. To be called about every second.
    ///
    /// - Parameter taken: for how long other threads worked on what they had taken over since the last call, in
    ///   nanoseconds.
    mutating func note(_ line: some StringProtocol, besides taken: UInt64 = 0) {
        let ticks = line.split(separator: " ").dropFirst().compactMap { UInt64($0) }
        guard line.hasPrefix("cpu "), ticks.count >= 4 else {
            areThere = false
            return
        }
        let now = (idle: ticks[3], all: ticks.reduce(0, &+))
        defer { last = now }
        guard let last, now.all > last.all, now.idle >= last.idle else { return }
        let idle = Double(now.idle - last.idle) + Double(taken) / 1e7
        areThere = idle / Double(now.all - last.all) >= Self.enough
    }

    /// As ``note(_:)``, with what the kernel says now.
    ///
    /// - Returns: whether it says anything.
    @discardableResult
    mutating func look(besides taken: UInt64 = 0) -> Bool {
        var bytes = [CChar](repeating: 0, count: 256)
        let file = unsafe fopen("/proc/stat", "re")
        defer { if let file = unsafe file { unsafe _ = fclose(file) } }
        // Safety: `fgets` writes no more than it is told that there is room for, and ends it with a zero.
        guard let file = unsafe file, unsafe fgets(&bytes, Int32(bytes.count), file) != nil else {
            areThere = false
            return false
        }
        note(
            String(decoding: bytes.prefix { $0 != 0 && $0 != 10 }.map { UInt8(bitPattern: $0) }, as: UTF8.self),
            besides: taken)
        return true
    }
}
