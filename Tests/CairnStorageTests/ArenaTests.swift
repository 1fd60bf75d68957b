import CairnTestSupport
import Testing

@testable import CairnStorage

@Suite struct ArenaTests {
    @Test func piecesOfAnySizeKeepTheirBytesInNewChunksAndInThoseOfTheReserve() {
        let reserve = ChunkReserve(bytesMax: 4 << 20)
        var random = SeededGenerator(seed: 1)
        for _ in 0..<2 {
            var arena = Arena(reserve: reserve)
            var pieces: [UnsafeMutableRawBufferPointer] = []
            for number in 0..<250 {
                let count = (1 << Int.random(in: 1...20, using: &random)) + Int.random(in: -1...1, using: &random)
                pieces.append(UnsafeMutableRawBufferPointer(start: arena.allocate(count), count: count))
                pieces[number].initializeMemory(as: UInt8.self, repeating: UInt8(number))
            }
            for (number, piece) in pieces.enumerated() {
                #expect(piece.first == UInt8(number) && piece.last == UInt8(number))
            }
            let (used, reserved) = (arena.usedBytes, arena.reservedBytes)
            #expect((used..<2 * used).contains(reserved))
        }
    }
}
