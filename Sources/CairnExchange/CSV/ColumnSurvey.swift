import CairnBSON

/// What all the cells of one column allow it to be. Each cell rules out the readings that it does not have.
struct ColumnSurvey {
    /// A cell to quote in a message.
    struct Example {
        let line: Int
        let text: String
    }

    private struct Readings: OptionSet {
        let rawValue: UInt8

        static let pointNumber = Readings(rawValue: 1 << 0)
        static let commaNumber = Readings(rawValue: 1 << 1)
        static let dayFirstDate = Readings(rawValue: 1 << 2)
        static let monthFirstDate = Readings(rawValue: 1 << 3)
        static let bool = Readings(rawValue: 1 << 4)
        static let objectID = Readings(rawValue: 1 << 5)
        static let json = Readings(rawValue: 1 << 6)
        static var number: Readings { [.pointNumber, .commaNumber] }
        static var date: Readings { [.dayFirstDate, .monthFirstDate] }
    }

    /// The narrowest type that loses nothing of a column's numbers.
    private struct NumberWidth {
        private var (hasFraction, exceedsInt, exceedsDouble) = (false, false, false)

        /// False for a whole number beyond 64 bits, which is more likely a code than an amount.
        mutating func take(_ numeral: Numeral) -> Bool {
            exceedsDouble = exceedsDouble || !numeral.fitsDouble
            hasFraction = hasFraction || !numeral.isWhole
            guard numeral.isWhole else { return numeral.fitsDouble || numeral.decimal != nil }
            guard let integer = numeral.integer else { return false }
            exceedsInt = exceedsInt || Int32(exactly: integer) == nil
            return true
        }

        var type: CellType { hasFraction ? (exceedsDouble ? .decimal : .double) : exceedsInt ? .long : .int }
    }

    let name: String
    private let givenType: CellType?
    private var readings: Readings
    private var widths = (point: NumberWidth(), comma: NumberWidth())
    private var hasValues = false
    private var missingCount = 0
    /// The cell that makes the column text, where its neighbour is a value of another type.
    private var misfit: Example?
    /// A first cell that is text, until the second one shows whether that is worth a note.
    private var firstText: Example?
    /// The first number that has both readings, and the first date that needs its order named.
    private var (ambiguousNumber, ambiguousDate): (Example?, Example?) = (nil, nil)
    private var hasShortYear = false

    init(name: String, options: CSVOptions) {
        self.name = name
        givenType = options.types[name]
        switch givenType {
        case nil: readings = [.number, .date, .bool, .json, name == "_id" ? .objectID : []]
        case let type?: readings = type.isNumber ? .number : type == .date ? .date : []
        }
        if let mark = options.decimalMark { readings.remove(mark == .point ? .commaNumber : .pointNumber) }
        if let order = options.dateOrder { readings.remove(order == .dayFirst ? .monthFirstDate : .dayFirstDate) }
    }

    /// Takes a cell that is not empty.
    mutating func take(_ cell: CSVTokenizer.Cell, _ text: Span<UInt8>, in bytes: [UInt8], line: Int) {
        guard !readings.isEmpty else { return }
        guard !CSVColumn.isMissingMarker(text) else { return missingCount += 1 }
        var fitting: Readings = []
        if !readings.isDisjoint(with: .number) { fitting.formUnion(numberReadings(of: text, line: line)) }
        if !readings.isDisjoint(with: .date) { fitting.formUnion(dateReadings(of: text, line: line)) }
        if readings.contains(.bool), CSVColumn.bool(text) != nil { fitting.insert(.bool) }
        if readings.contains(.objectID), ObjectID(String(text)) != nil { fitting.insert(.objectID) }
        if readings.contains(.json), text[0] | 0x20 == UInt8(ascii: "{"),
            CSVColumn(name: name, type: .json).value(of: cell, text, in: bytes) != nil
        {
            fitting.insert(.json)
        }
        let fits = !readings.isDisjoint(with: fitting)
        if let first = firstText.take() {
            (misfit, readings) = (fits ? first : nil, [])
        } else if fits {
            readings.formIntersection(fitting)
            hasValues = true
        } else if givenType == nil, hasValues {
            (misfit, readings) = (Example(line: line, text: String(text)), [])
        } else if givenType == nil {
            firstText = Example(line: line, text: String(text))
        }
        // Under a given type a row that does not fit is rejected, and says nothing of the others.
    }

    private mutating func numberReadings(of text: Span<UInt8>, line: Int) -> Readings {
        let point = Numeral(text, mark: .point)
        let comma = point?.hasMark == false ? point : Numeral(text, mark: .comma)
        var fitting: Readings = []
        if let point, givenType != nil || !point.looksLikeCode && widths.point.take(point) {
            fitting.insert(.pointNumber)
        }
        if let comma, givenType != nil || !comma.looksLikeCode && widths.comma.take(comma) {
            fitting.insert(.commaNumber)
        }
        if fitting == .number, point?.hasMark == true, ambiguousNumber?.text.contains(",") != true {
            // One with a comma is kept in preference, for that is ambiguous in any file.
            let example = Example(line: line, text: String(text))
            if ambiguousNumber == nil || example.text.contains(",") { ambiguousNumber = example }
        }
        return fitting
    }

    private mutating func dateReadings(of text: Span<UInt8>, line: Int) -> Readings {
        guard let date = WrittenDate(text) else { return [] }
        hasShortYear = hasShortYear || date.hasShortYear
        if ambiguousDate == nil, date.hasShortYear || date.dayFirst != date.monthFirst {
            ambiguousDate = Example(line: line, text: String(text))
        }
        return [date.dayFirst == nil ? [] : .dayFirstDate, date.monthFirst == nil ? [] : .monthFirstDate]
    }

    /// The one decimal mark that the cells allow; nil if they allow both, or are no numbers.
    var decimalMark: DecimalMark? {
        let numbers = readings.intersection(.number)
        return numbers == .pointNumber ? .point : numbers == .commaNumber ? .comma : nil
    }

    /// The one order that the cells allow; nil if they allow both, or are no dates.
    var dateOrder: DateOrder? {
        let dates = readings.intersection(.date)
        return dates == .dayFirstDate ? .dayFirst : dates == .monthFirstDate ? .monthFirst : nil
    }

    /// Whether the column is of numbers or dates, and that text would pass for one of them.
    func couldHold(_ text: String) -> Bool {
        let bytes = Array(text.utf8)
        guard hasValues, !bytes.isEmpty, !CSVColumn.isMissingMarker(bytes.span) else { return false }
        var survey = self
        survey.take(CSVTokenizer.Cell(range: bytes.indices), bytes.span, in: bytes, line: 0)
        return givenType == nil && !survey.readings.isEmpty
    }

    /// The column, where it takes the conventions of the other columns for what its own cells leave open.
    ///
    /// - Parameter takesPointForGranted: whether `1.234` is a fraction unless something says otherwise.
    /// - Throws: if a cell has two readings that nothing decides between.
    func column(
        decimalMark usualMark: DecimalMark?, dateOrder usualOrder: DateOrder?, takesPointForGranted: Bool,
        isOrderGiven: Bool
    ) throws(ExchangeError) -> CSVColumn {
        let mark = decimalMark ?? usualMark
        var column = CSVColumn(name: name, type: givenType ?? guessedType(mark ?? .point))
        (column.decimalMark, column.dateOrder) = (mark ?? .point, dateOrder ?? usualOrder ?? .dayFirst)
        if column.type.isNumber, mark == nil, let cell = ambiguousNumber,
            !takesPointForGranted || cell.text.contains(",")
        {
            throw ambiguity(cell, "may have a fraction or thousands; say --decimal point or --decimal comma")
        }
        if column.type == .date, let cell = ambiguousDate, hasShortYear ? !isOrderGiven : dateOrder ?? usualOrder == nil
        {
            throw ambiguity(cell, "may be more than one date; say --dates dmy or --dates mdy")
        }
        var notes: [String] = []
        if column.type.isNumber, mark == .comma { notes.append("decimal comma") }
        if column.type == .date, ambiguousDate != nil {
            notes.append(column.dateOrder == .dayFirst ? "day first" : "month first")
        }
        if column.type != .string, missingCount > 0 { notes.append("\(missingCount) marked as missing") }
        if let misfit { notes.append("because line \(misfit.line) has \(misfit.text.quoted)") }
        column.note = notes.joined(separator: ", ")
        return column
    }

    private func guessedType(_ mark: DecimalMark) -> CellType {
        guard hasValues else { return .string }
        if readings.contains(.objectID) { return .objectId }
        if !readings.isDisjoint(with: .number) { return (mark == .point ? widths.point : widths.comma).type }
        if !readings.isDisjoint(with: .date) { return .date }
        return readings.contains(.bool) ? .bool : readings.contains(.json) ? .json : .string
    }

    private func ambiguity(_ cell: Example, _ advice: String) -> ExchangeError {
        let asText = "--type \("\(name)=string".quoted) keeps it as text"
        return ExchangeError(line: cell.line, "\(cell.text.quoted) in the column \(name.quoted) \(advice) (\(asText))")
    }
}
