internal import CPCRE2
import CairnBSON
import Synchronization

/// A pattern as PCRE2 has compiled it, run within the steps, time and memory of the query at hand.
///
/// PCRE2's own match limit begins anew at each place of the text and does not count what a loop like `a*` passes over.
/// So the pattern is compiled with a callout before each of its items, which counts for the ``WorkMeter``.
@safe
final class RegexCode: Sendable {
    /// Steps of one search, beside ``stepsPerByte``.
    private static let stepsMax = 10_000_000
    private static let stepsPerByte = 8
    /// A pattern such as `(?=.*a)(?=.*b)` passes over the rest of a line from each of its places. That may take the
    /// square of so many bytes more.
    private static let quadraticBytesMax = 10 << 10
    /// What a search may keep of the places to go back to: without asking, and at most.
    private static let freeBytes = 32 << 10
    private static let bytesMax = 128 << 20
    /// Steps after which the JIT is worth its price. Most patterns meet a few short strings and are gone.
    private static let stepsBeforeJIT = 2_000

    // Safe: it is not changed after `init` (the JIT works on a copy), and any number of threads may match with it.
    private nonisolated(unsafe) let code: OpaquePointer
    private let groups: Int
    private let cost: Cost
    private let stepsTaken = Atomic(0)
    private let native = AtomicLazyReference<RegexCode>()

    /// What can happen between two callouts without the position showing it.
    private struct Cost {
        var steps = 1
        /// The largest count of a quantifier: so many characters may be looked at in vain.
        var countMax = 0
        var hasBackreferences = false
    }

    static func invalid(_ reason: String) -> QueryError {
        QueryError(ErrorCode(51091), "Regular expression is invalid: \(reason)")
    }

    init(_ pattern: [UInt8], options: String) throws(QueryError) {
        WorkMeter.charge(pattern.count)
        // `\C` would let a match end within a character.
        var flags = PCRE2_UTF | PCRE2_NEVER_BACKSLASH_C
        if options.contains("i") { flags |= PCRE2_CASELESS }
        if options.contains("m") { flags |= PCRE2_MULTILINE }
        if options.contains("s") { flags |= PCRE2_DOTALL }
        if options.contains("x") { flags |= PCRE2_EXTENDED }
        var (status, offset, cost) = (Int32(0), 0, Cost())
        var made = unsafe pcre2_compile_8(pattern, pattern.count, flags | PCRE2_AUTO_CALLOUT, &status, &offset, nil)
        if unsafe made == nil, status == PCRE2_ERROR_PATTERN_TOO_LARGE {
            // A list of thousands of words has room for one callout, which is met once at each place of the text.
            let marked = Self.withFirstCallout(pattern)
            unsafe made = pcre2_compile_8(marked, marked.count, flags, &status, &offset, nil)
            cost.steps = 256
        }
        guard let made = unsafe made else { throw Self.invalid("\(Self.message(status)) (at offset \(offset))") }
        unsafe code = made
        var (captures, referenceMax) = (UInt32(0), UInt32(0))
        unsafe pcre2_pattern_info_8(made, UInt32(PCRE2_INFO_CAPTURECOUNT), &captures)
        unsafe pcre2_pattern_info_8(made, UInt32(PCRE2_INFO_BACKREFMAX), &referenceMax)
        groups = Int(captures) + 1
        cost.hasBackreferences = referenceMax > 0
        for part in pattern.split(separator: UInt8(ascii: "{")).dropFirst() {
            let count = Int(String(decoding: part.prefix(while: \.isASCIIDigit), as: UTF8.self))
            cost.countMax = max(cost.countMax, count ?? 0)
        }
        self.cost = cost
    }

    /// A copy with machine code. Where the system allows none, it is interpreted like the original.
    private init?(withJIT other: RegexCode) {
        guard let copy = unsafe pcre2_code_copy_8(other.code) else { return nil }
        unsafe pcre2_jit_compile_8(copy, PCRE2_JIT_COMPLETE)
        unsafe code = copy
        groups = other.groups
        cost = other.cost
    }

    deinit { unsafe pcre2_code_free_8(code) }

    private static func withFirstCallout(_ pattern: [UInt8]) -> [UInt8] {
        var rest = pattern[...]
        // Settings like `(*UCP)` have to come first.
        while rest.starts(with: "(*".utf8), let end = rest.firstIndex(of: UInt8(ascii: ")")),
            !rest[..<end].contains(UInt8(ascii: ":"))
        {
            rest = rest[(end + 1)...]
        }
        return Array(pattern[..<rest.startIndex]) + Array("(?C)".utf8) + rest
    }

    private static func message(_ status: Int32) -> String {
        var text = [UInt8](repeating: 0, count: 256)
        unsafe pcre2_get_error_message_8(status, &text, text.count)
        return String(decoding: text.prefix { $0 != 0 }, as: UTF8.self)
    }

    /// See ``RegexProgram/firstMatch(in:from:)``.
    ///
    /// - Returns: without `wantsBounds`, an empty array for a match.
    func search(_ text: ArraySlice<UInt8>, from start: Int, wantsBounds: Bool) throws(QueryError) -> [Int]? {
        if start == text.startIndex { try WorkMeter.count(bytes: text.count) }
        let runner = runner(forBytes: text.count)
        var bytes = Self.freeBytes
        var share: MemoryShare?
        while true {
            let (status, bounds) = runner.match(text, from: start, bytes: bytes, wantsBounds: wantsBounds)
            if status >= 0 { return bounds }
            if status == PCRE2_ERROR_NOMATCH { return nil }
            try WorkMeter.current?.checkEnd()
            let lacksRoom = [PCRE2_ERROR_HEAPLIMIT, PCRE2_ERROR_DEPTHLIMIT, PCRE2_ERROR_JIT_STACKLIMIT].contains(status)
            guard lacksRoom, bytes < Self.bytesMax else {
                throw QueryError(
                    ErrorCode(51156),
                    "Error occurred while executing regular expression. Result code: \(Self.message(status))")
            }
            bytes *= 8
            share = share ?? MemoryShare(WorkMeter.current?.memory)
            try share?.hold(bytes)
        }
    }

    private func runner(forBytes count: Int) -> RegexCode {
        if let known = native.load() { return known }
        guard stepsTaken.wrappingAdd(count + 16, ordering: .relaxed).newValue > Self.stepsBeforeJIT else { return self }
        WorkMeter.charge(Self.stepsBeforeJIT)
        return RegexCode(withJIT: self).map { native.storeIfNil($0) } ?? self
    }

    /// What the callouts of one search keep.
    private struct Progress {
        let cost: Cost
        var stepsLeft: Int
        var position: Int

        /// - Returns: 0 to go on, else what PCRE2 is to end with.
        mutating func note(_ block: UnsafeMutablePointer<pcre2_callout_block_8>) -> Int32 {
            let (here, end) = unsafe (block.pointee.current_position, block.pointee.subject_length)
            var bytes = abs(here - position) + min(cost.countMax, end - here)
            if cost.hasBackreferences {
                for group in unsafe 1..<max(1, Int(block.pointee.capture_top)) {
                    // Safety: there are two offsets for each group below `capture_top`; unset ones are equal.
                    let offsets = unsafe block.pointee.offset_vector + 2 * group
                    bytes += unsafe 8 + max(0, min(offsets[1] &- offsets[0], end - here))
                }
            }
            position = here
            stepsLeft -= 1 + bytes >> 6
            let mayGoOn = stepsLeft > 0 && (try? WorkMeter.count(cost.steps + bytes >> 6)) != nil
            return mayGoOn ? 0 : PCRE2_ERROR_MATCHLIMIT
        }
    }

    /// Safety: all that PCRE2 is given lives until this returns. It checks the text's UTF-8 in a search from the start.
    private func match(
        _ text: ArraySlice<UInt8>, from start: Int, bytes: Int, wantsBounds: Bool
    ) -> (status: Int32, bounds: [Int]) {
        let data = unsafe pcre2_match_data_create_8(UInt32(groups), nil)
        let context = unsafe pcre2_match_context_create_8(nil)
        let stack = unsafe bytes > Self.freeBytes ? pcre2_jit_stack_create_8(Self.freeBytes, bytes, nil) : nil
        defer {
            unsafe pcre2_match_data_free_8(data)
            unsafe pcre2_match_context_free_8(context)
            unsafe pcre2_jit_stack_free_8(stack)
        }
        guard unsafe data != nil, unsafe context != nil else { return (PCRE2_ERROR_NOMEMORY, []) }
        let offset = start - text.startIndex
        let line = min(text.count, Self.quadraticBytesMax)
        let steps = Self.stepsMax + Self.stepsPerByte * text.count + 2 * line * line
        var progress = Progress(cost: cost, stepsLeft: steps, position: offset)
        unsafe pcre2_set_match_limit_8(context, UInt32(clamping: progress.stepsLeft / cost.steps))
        unsafe pcre2_set_heap_limit_8(context, UInt32(bytes >> 10))
        unsafe pcre2_set_depth_limit_8(context, UInt32(bytes >> 7))
        unsafe pcre2_jit_stack_assign_8(context, nil, UnsafeMutableRawPointer(stack))
        let status = unsafe withUnsafeMutablePointer(to: &progress) { progress in
            unsafe pcre2_set_callout_8(
                context,
                { block, progress in
                    guard let block = unsafe block, let progress = unsafe progress else { return 0 }
                    return unsafe progress.assumingMemoryBound(to: Progress.self).pointee.note(block)
                }, progress)
            return unsafe text.withUnsafeBufferPointer { text in
                unsafe pcre2_match_8(
                    code, text.baseAddress, text.count, offset, offset > 0 ? PCRE2_NO_UTF_CHECK : 0, data, context)
            }
        }
        guard status > 0, wantsBounds, let offsets = unsafe pcre2_get_ovector_pointer_8(data) else {
            return (status, [])
        }
        let bounds = (0..<2 * groups).map { slot in
            // PCRE2_UNSET has all bits set.
            let offset = unsafe slot < 2 * Int(status) ? offsets[slot] : -1
            return offset < 0 ? -1 : text.startIndex + offset
        }
        // A `\K` that a lookaround reaches by recursion can turn a match inside out.
        return start <= bounds[0] && bounds[0] <= bounds[1] ? (status, bounds) : (PCRE2_ERROR_BADOFFSET, [])
    }
}
