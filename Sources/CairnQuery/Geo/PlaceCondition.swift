import CairnBSON

/// What a filter asks of a document that has one point at a path, so that the position in an index entry can answer.
package struct PlaceCondition: Sendable {
    private let predicates: [GeoPredicate]

    package init(_ filter: Filter, at path: FieldPath) { predicates = filter.geoPredicates(on: path) }

    package func holds(at position: Position) throws(QueryError) -> Bool {
        for predicate in predicates where try !predicate.matches(geometry: .point(position)) { return false }
        return true
    }
}
