import CairnNetwork
import NIOCore
import Testing

@Suite struct BufferReuseTests {
    @Test func whatAChannelStillHoldsIsNotWrittenOver() {
        let pending = ByteBuffer(string: "first answer")
        var outgoing = ByteBuffer()
        outgoing.reuse(pending, upTo: 2 << 10)
        outgoing.writeString("second")
        #expect(String(buffer: pending) == "first answer" && String(buffer: outgoing) == "second")
    }

    @Test func anAnswerThatCameMeanwhileStays() {
        var outgoing = ByteBuffer(string: "second")
        outgoing.reuse(ByteBuffer(string: "first"), upTo: 2 << 10)
        #expect(String(buffer: outgoing) == "second")
    }

    @Test(arguments: [(2 << 10, 2 << 10), (4 << 10, 0)])
    func onlyLittleMemoryIsKept(written: Int, kept: Int) {
        var outgoing = ByteBuffer()
        outgoing.reuse(ByteBuffer(repeating: 1, count: written), upTo: 2 << 10)
        #expect(outgoing.capacity == kept && outgoing.readableBytes == 0)
    }
}
