import CairnBSON
import Glibc

/// What the operating system says about the machine and this process.
struct MachineFacts: Sendable {
    let hostName: String
    let system: String
    let release: String
    let architecture: String
    let cores: Int
    let memoryBytes: UInt64

    static let current: MachineFacts = {
        // Safety: `uname` fills the whole structure before it is read, and its fields are NUL-terminated.
        var names = utsname()
        _ = unsafe uname(&names)
        func text<Field>(_ field: Field) -> String {
            unsafe withUnsafeBytes(of: field) { bytes in
                unsafe String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
        }
        return MachineFacts(
            hostName: text(names.nodename), system: text(names.sysname), release: text(names.release),
            architecture: text(names.machine), cores: sysconf(Int32(_SC_NPROCESSORS_ONLN)),
            memoryBytes: UInt64(sysconf(Int32(_SC_PHYS_PAGES))) * UInt64(sysconf(Int32(_SC_PAGESIZE))))
    }()

    static var processID: Int32 { getpid() }

    /// What the process has used since it began, as `extra_info` of `serverStatus` names it.
    static func usage() -> Document {
        var usage = rusage()
        // Safety: the call fills the structure, which lives through it.
        _ = unsafe getrusage(RUSAGE_SELF.rawValue, &usage)
        let counts: [(String, Int)] = [
            ("user_time_us", usage.ru_utime.tv_sec * 1_000_000 + usage.ru_utime.tv_usec),
            ("system_time_us", usage.ru_stime.tv_sec * 1_000_000 + usage.ru_stime.tv_usec),
            ("maximum_resident_set_kb", usage.ru_maxrss), ("input_blocks", usage.ru_inblock),
            ("output_blocks", usage.ru_oublock), ("page_reclaims", usage.ru_minflt), ("page_faults", usage.ru_majflt),
            ("voluntary_context_switches", usage.ru_nvcsw), ("involuntary_context_switches", usage.ru_nivcsw),
        ]
        return Document(counts.map { ($0, Value.int64(Int64($1))) })
    }

    /// Bytes of memory that the process holds now, or 0 where the system does not say.
    static func residentBytes() -> UInt64 { processMemory().resident }

    static func processMemory() -> (virtual: UInt64, resident: UInt64) {
        guard let file = unsafe fopen("/proc/self/statm", "r") else { return (0, 0) }
        defer { unsafe _ = fclose(file) }
        var line = [CChar](repeating: 0, count: 128)
        // Safety: at most the array's length is written, NUL included.
        guard unsafe fgets(&line, Int32(line.count), file) != nil else { return (0, 0) }
        let words = String(decoding: line.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self).split(
            separator: " ")
        let bytes = words.prefix(2).compactMap { UInt64($0) }.map { $0 * UInt64(sysconf(Int32(_SC_PAGESIZE))) }
        return bytes.count == 2 ? (bytes[0], bytes[1]) : (0, 0)
    }
}
