/// Compares a top-level field with a constant in bytes that are only lent: no ``Document`` or ``Value`` is made.
///
/// It knows the usual scalars, and orders them as ``Value/compare(_:_:)`` does.
package struct FieldComparison: Sendable {
    /// How the field stands to the constant.
    package enum Outcome: Sendable {
        case less, equal, greater
        case missing, null
        /// Anything else: an array, NaN, a decimal, a value of another family.
        case unknown
    }

    private enum Constant {
        case integer(Int64)
        case double(Double)
        case date(Int64)
        case bool(Bool)
        case string
    }

    /// Name and text are copied, which has to take no time.
    private static let bytesMax = 256

    private let constant: Constant
    /// The name, and behind it the text of a string.
    private let bytes: [UInt8]
    private let nameCount: Int

    /// Nil for a constant that it does not know.
    package init?(of name: BSONString, with value: Value) {
        var text: ArraySlice<UInt8> = []
        switch value {
        case .int32(let number): constant = .integer(Int64(number))
        case .int64(let number): constant = .integer(number)
        case .double(let number) where !number.isNaN: constant = .double(number)
        case .date(let milliseconds): constant = .date(milliseconds)
        case .bool(let flag): constant = .bool(flag)
        case .string(let string): (constant, text) = (.string, string.utf8)
        default: return nil
        }
        guard name.utf8.count + text.count <= Self.bytesMax else { return nil }
        bytes = Array(name.utf8) + text
        nameCount = name.utf8.count
    }

    /// Of the first element of that name. O(elements before it).
    package func outcome(in frame: RawSpan) -> Outcome {
        unsafe frame.withUnsafeBytes { frame in
            unsafe bytes.withUnsafeBytes { bytes in
                var walker = unsafe ElementWalker(frame)
                guard unsafe walker.advance(toName: .init(rebasing: bytes[..<nameCount])) else { return .missing }
                return unsafe outcome(at: walker, text: .init(rebasing: bytes[nameCount...]))
            }
        }
    }

    @inline(__always)
    private func outcome(at walker: ElementWalker, text: UnsafeRawBufferPointer) -> Outcome {
        // Safety: the walker has checked that a whole value of its type lies there.
        let start = unsafe walker.base + walker.valueStart
        var word: Int64 { Int64(littleEndian: unsafe start.loadUnaligned(as: Int64.self)) }
        switch (BSONType(rawValue: walker.type), constant) {
        case (.int32, _): return outcome(of: Int64(walker.int32(at: walker.valueStart)))
        case (.int64, _): return outcome(of: word)
        case (.double, _): return outcome(of: Double(bitPattern: UInt64(bitPattern: word)))
        case (.date, .date(let other)): return Self.order(word, other)
        case (.bool, .bool(let other)): return Self.order(min(unsafe start.load(as: UInt8.self), 1), other ? 1 : 0)
        case (.string, .string):
            // Without its length and its zero.
            let own = unsafe UnsafeRawBufferPointer(start: start + 4, count: walker.valueEnd - walker.valueStart - 5)
            return Self.order(unsafe compareBytes(own, text), 0)
        case (.null, _): return .null
        default: return .unknown
        }
    }

    private func outcome(of number: Int64) -> Outcome {
        switch constant {
        case .integer(let other): Self.order(number, other)
        case .double(let other): Self.order(Value.compare(number, other), 0)
        default: .unknown
        }
    }

    private func outcome(of number: Double) -> Outcome {
        switch constant {
        case .integer(let other) where !number.isNaN: Self.order(0, Value.compare(other, number))
        case .double(let other) where !number.isNaN: Self.order(number, other)
        default: .unknown
        }
    }

    private static func order<Scalar: Comparable>(_ left: Scalar, _ right: Scalar) -> Outcome {
        left < right ? .less : left == right ? .equal : .greater
    }
}
