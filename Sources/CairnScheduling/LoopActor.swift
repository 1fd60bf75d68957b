import NIOCore

/// An actor whose executor is an event loop.
@usableFromInline
package protocol LoopActor: Actor {
    nonisolated var eventLoop: any EventLoop { get }
}

extension LoopActor {
    /// Takes the place of `Actor.assumeIsolated`, and traps as that does when the caller is not on the loop.
    ///
    /// Outside of a task the runtime first asks whether the executor is the main one, by way of generic code, and only
    /// then asks the loop. A request enters these actors several times.
    @inlinable @inline(__always)
    package nonisolated func assumeIsolated<Result: Sendable>(
        _ operation: (isolated Self) throws -> Result, file: StaticString = #fileID, line: UInt = #line
    ) rethrows -> Result {
        eventLoop.preconditionInEventLoop(file: file, line: line)
        return try withoutActuallyEscaping(operation) { (operation: @escaping (isolated Self) throws -> Result) in
            // Safety: the caller is on the actor's executor, as checked above, and the two types differ only in
            // isolation, which is not part of how a function is called.
            try unsafe unsafeBitCast(operation, to: ((Self) throws -> Result).self)(self)
        }
    }
}
