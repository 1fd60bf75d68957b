import Dispatch
import Synchronization
import Testing

@testable import CairnServer

@Suite struct LogOutputTests {
    private final class Reader: Sendable {
        let lines = Mutex<[String]>([])
        let losses = Mutex<[Int]>([])
        let wakes = DispatchSemaphore(value: 0)

        struct Refusal: Error {}

        /// It stands still at the line "stop", and refuses the line "full".
        func makeOutput(waitingBytesMax: Int) -> LogOutput {
            LogOutput(waitingBytesMax: waitingBytesMax) { [self] line in
                if line == "stop" { wakes.wait() }
                if line == "full" { throw Refusal() }
                lines.withLock { $0.append(line) }
            } onLoss: { [self] count in
                losses.withLock { $0.append(count) }
            }
        }
    }

    private let reader = Reader()

    @Test func aReaderThatStandsStillHoldsNobodyAndHearsWhatWasLost() {
        let output = reader.makeOutput(waitingBytesMax: 40)
        output.write("stop")
        for number in 1_000..<1_100 { output.write("\(number)") }
        #expect(!output.drain(until: .now() + .milliseconds(10)))
        #expect(output.lostCount == 91)
        reader.wakes.signal()
        #expect(output.drain(until: .distantFuture))
        #expect(reader.lines.withLock { $0 } == ["stop"] + (1_000..<1_009).map { "\($0)" })
        #expect(reader.losses.withLock { $0 } == [91])
    }

    @Test func linesThatAFullDiskRefusesAreToldOfOnceWhenItHasRoom() {
        let output = reader.makeOutput(waitingBytesMax: 1_000)
        for line in ["full", "full", "one", "two"] { output.write(line) }
        output.drain(until: .distantFuture)
        #expect(reader.lines.withLock { $0 } == ["one", "two"])
        #expect(reader.losses.withLock { $0 } == [2])
    }
}
