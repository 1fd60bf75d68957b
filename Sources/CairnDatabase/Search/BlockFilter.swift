import CairnQuery

/// Applies the filter of a vector search by the columns of ``VectorBlock``s.
///
/// A selective filter is applied to all rows before the scan (pre-filtering). For any other it is less work to test
/// the candidates as they come up (post-filtering). Both leave the same candidates in the same order.
struct BlockFilter: Sendable {
    /// To test one candidate takes as long as so many rows of a whole block do.
    private static let rowsOfTest = 100
    /// One block in so many is pre-filtered anyway, which tells the selectivity for those that follow.
    private static let blocksOfSample = 16

    private var plan: ColumnPlan
    /// The share of rows that has to pass for post-filtering to be quicker.
    private let selectivityMin: Double
    private var blocksToSample = 0
    private var rejections: [ObjectIdentifier: Int] = [:]

    /// Nil where columns cannot tell what matches.
    ///
    /// - Parameter candidates: about how many rows that pass will be wanted.
    init?(_ filter: Filter, candidates: Int, among rowCount: Int) {
        guard let plan = ColumnPlan(filter, for: .documents) else { return nil }
        (self.plan, selectivityMin) = (plan, Double(Self.rowsOfTest * candidates) / Double(max(1, rowCount)))
    }

    /// The rows that pass; nil where that is left to ``admits(_:of:leaving:)``.
    mutating func rowsBeforeScan(of block: VectorBlock) throws -> [UInt16]? {
        blocksToSample -= 1
        guard blocksToSample <= 0, let rows = try block.rows(selectedBy: &plan) else { return nil }
        if Double(rows.count) > selectivityMin * Double(block.vectors.count) { blocksToSample = Self.blocksOfSample }
        return rows
    }

    /// Whether a candidate may pass.
    ///
    /// A filter can reject just what is near the query, which no sample tells. So a block is filtered as a whole once
    /// its rejected candidates have taken as long, and `leaving` is given the rows that pass.
    mutating func admits(_ row: Int, of block: VectorBlock, leaving: ([UInt16]) -> Void) throws -> Bool {
        guard try block.rows(selectedBy: &plan, among: [UInt16(row)])?.isEmpty == true else { return true }
        let count = rejections[ObjectIdentifier(block), default: 0] + 1
        rejections[ObjectIdentifier(block)] = count
        if count * Self.rowsOfTest > block.vectors.count { try block.rows(selectedBy: &plan).map(leaving) }
        return false
    }
}
