import CairnBSON

/// By which codes MongoDB says what is wrong with the document of an operator's arguments. Each operator has its own.
struct ArgumentCodes: Sendable {
    let notObject: ErrorCode
    let unknown: ErrorCode
    private let missing: [ErrorCode]

    /// - Parameter missing: in the order of the required arguments; the last one stands for those after it.
    init(notObject: Int32 = 9, unknown: Int32 = 9, missing: Int32...) {
        self.notObject = ErrorCode(notObject)
        self.unknown = ErrorCode(unknown)
        self.missing = missing.map { ErrorCode($0) }
    }

    func missing(_ index: Int) -> ErrorCode {
        missing.isEmpty ? .failedToParse : missing[min(index, missing.count - 1)]
    }
}
