import CairnBSON
import CairnProtocol
import CairnQuery

extension FindBody {
    /// The query with its `min` and `max` checked against the index that it hints at, and in that index's order, which
    /// is the one that they are about.
    ///
    /// - Throws: code 51173 without a hint, 51174 when a bound is about other fields, 51175 when nothing lies between
    ///   them.
    func bounded(in descriptor: CollectionDescriptor) throws(QueryError) -> FindBody {
        guard minimum != nil || maximum != nil else { return self }
        let pattern: Document
        switch hint {
        case .document(let given)? where given["$natural"] == nil: pattern = given
        case .string(let name)? where name == descriptor.idIndexName: pattern = ["_id": 1]
        case .string(let name)?:
            guard let index = descriptor.index(named: name.string) else {
                throw QueryError(
                    .badValue,
                    "error processing query: planner returned error :: caused by :: hint provided does not correspond to "
                        + "an existing index")
            }
            pattern = index.key
        default:
            throw QueryError(ErrorCode(51173), "When using min()/max() a hint of which index to use must be provided")
        }
        guard pattern.allSatisfy(\.type.isNumber) else {
            throw QueryError(ErrorCode(51174), "min and max need an index whose keys are in order")
        }
        for (name, bound) in [("min", minimum), ("max", maximum)] {
            guard let bound else { continue }
            guard bound.elementsEqual(pattern, by: { $0.name == $1.name }) else {
                throw QueryError(ErrorCode(51174), "The hint provided does not work with \(name) query")
            }
        }
        if let minimum, let maximum {
            var order = 0
            for (field, (low, high)) in zip(pattern, zip(minimum, maximum)) where order == 0 {
                order = Value.compare(low.value, high.value) * (field.value.numericDouble! < 0 ? -1 : 1)
            }
            guard order < 0 else {
                throw QueryError(ErrorCode(51175), "The value of min must be less than the value of max")
            }
        }
        var bounded = self
        if sort == nil { bounded.sort = pattern }
        return bounded
    }
}

/// What the router makes of a document that it merged by fields which the client may not want.
struct FindShape {
    var projection: Projection?
    /// Says which element a positional `$` of the projection stands for.
    private var filter: Filter?
    private let sort: SortSpecification?
    var returnsKey = false
    var showsRecordID = false
    private let hasMeasure: Bool

    /// The field in which a group sends the key of an index along.
    static let keyField = "$key"
    static let recordIDField = "$recordId"

    init(_ query: FindBody, in environment: QueryContext) throws(QueryError) {
        projection = try query.parsedProjection(in: environment)
        sort = try query.sortSpecification(environment.collation)
        hasMeasure = query.keepsMeasure
        if let projection, projection.positionalPath != nil {
            let filter = try Filter(query: query.filter, context: environment)
            self.filter = filter
        }
        returnsKey = query.returnsKey
        showsRecordID = query.showsRecordID
    }

    func apply(_ document: Document) throws(QueryError) -> Document {
        var shaped: Document
        if returnsKey {
            shaped = document[Self.keyField]?.asDocument ?? Document()
        } else if let projection {
            let index = try filter?.matchedArrayIndex(in: document, arrayPath: projection.positionalPath)
            shaped = try projection.apply(document.removing(Self.recordIDField), matchedIndex: index)
            shaped = try projection.addingMetadata(
                to: shaped, of: document, sort: sort, recordID: document[Self.recordIDField] ?? .null)
        } else {
            return hasMeasure ? Measure.removing(from: document) : document
        }
        if hasMeasure { shaped = Measure.removing(from: shaped) }
        if showsRecordID, let id = document[Self.recordIDField] { shaped.set(Self.recordIDField, id) }
        return shaped
    }
}
