import HeapModule

/// The rows of some blocks, the one with the highest bound first: a heap of the blocks by their best rows.
struct CandidateQueue {
    private struct Head: Comparable {
        let bound: Float
        let block: Int

        static func < (left: Head, right: Head) -> Bool { (left.bound, right.block) < (right.bound, left.block) }
    }

    private var bounds: [[Float]]
    private var heads: Heap<Head>

    init(_ bounds: [[Float]]) {
        self.bounds = bounds
        heads = Heap(bounds.indices.map { Head(bound: Self.highest(bounds[$0]), block: $0) })
    }

    mutating func pop() -> (block: Int, row: Int, bound: Float)? {
        while let head = heads.max, head.bound > -.infinity {
            // There is none where `keep` has taken the best one away.
            let row = bounds[head.block].firstIndex(of: head.bound)
            if let row { bounds[head.block][row] = -.infinity }
            heads.replaceMax(with: Head(bound: Self.highest(bounds[head.block]), block: head.block))
            if let row { return (head.block, row, head.bound) }
        }
        return nil
    }

    /// Takes all other rows of a block away.
    mutating func keep(_ rows: [UInt16], of block: Int) { bounds[block] = Self.keeping(rows, of: bounds[block]) }

    /// The bounds of a block, with minus infinity for all other rows.
    static func keeping(_ rows: [UInt16], of bounds: [Float]) -> [Float] {
        var kept = [Float](repeating: -.infinity, count: bounds.count)
        for row in rows { kept[Int(row)] = bounds[Int(row)] }
        return kept
    }

    private static func highest(_ bounds: [Float]) -> Float {
        var most = SIMD16<Float>(repeating: -.infinity)
        let bytes = unsafe bounds.span.bytes
        for offset in stride(from: 0, to: bytes.byteCount - 63, by: 64) {
            // Safety: any 64 bytes are 16 Floats, and the offset is checked.
            let own = unsafe bytes.unsafeLoadUnaligned(fromByteOffset: offset, as: SIMD16<Float>.self)
            most.replace(with: own, where: own .> most)
        }
        return bounds.suffix(bounds.count % 16).reduce(most.max()) { $1 > $0 ? $1 : $0 }
    }
}
