extension Array {
    /// The first index whose element `isBehind`, as all later ones have to be; `count` if there is none. O(log count).
    @inline(__always)
    func partitionPoint(where isBehind: (Element) -> Bool) -> Int {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if isBehind(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
