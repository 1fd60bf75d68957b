import CairnCertificates
import CairnNetwork
import CairnScheduling
import CairnSecurity
import Logging
import NIOCore
import NIOSSL
import OrderedCollections
import Synchronization

/// What stands in front of one port: it tells TLS from the clear by the first bytes, and lets in what the mode allows.
final class TLSDoor: Sendable {
    enum Port {
        case client, peer, http
    }

    private static let handshakeTime = TimeAmount.seconds(10)
    /// Connections that have not shown who they are. One more ends the oldest, so strangers cannot use up the node's
    /// descriptors, and cannot keep out a peer whose handshake is quick. The client port has a limit of its own.
    private let pendingMax = min(256, FileDescriptorLimit.reservedCount / 4)

    private let port: Port
    private let mode: TLSMode
    private let tls: NodeTLS
    private let logger: Logger
    private let pending = Mutex<OrderedDictionary<ObjectIdentifier, any Channel>>([:])
    private let loggedAt = Atomic<UInt64>(0)

    /// Nil where there is nothing to keep out.
    init?(_ port: Port, _ shared: NodeShared) {
        mode = port == .peer ? shared.configuration.peerMode : shared.configuration.tls
        guard mode != .off || port == .http else { return nil }
        (self.port, tls, logger) = (port, shared.tls, shared.logger)
    }

    /// To be called before the channel gets its other handlers.
    func protect(_ channel: any Channel) throws {
        if mode != .off {
            // Peers do not wait behind clients, and ``pendingMax`` bounds how many of them shake hands at a time.
            let deferral = port == .peer ? nil : DeferredHandshake()
            if let deferral { try channel.pipeline.syncOperations.addHandler(deferral) }
            try channel.pipeline.syncOperations.addHandler(FirstBytes(self, behind: deferral))
        }
        guard port != .client else { return }
        let oldest = pending.withLock { pending in
            pending[ObjectIdentifier(channel)] = channel
            return pending.count > pendingMax ? pending.removeFirst().value : nil
        }
        oldest?.close(promise: nil)
        channel.closeFuture.whenComplete { [self] _ in pending.withLock { $0[ObjectIdentifier(channel)] = nil } }
    }

    /// A peer that is let in stays. Nobody needs to on the HTTP port, where anybody gets through a handshake.
    private func settle(_ channel: any Channel) {
        if port == .peer { pending.withLock { $0[ObjectIdentifier(channel)] = nil } }
    }

    /// One line a second at most, however many knock.
    private func log(refusal reason: String, of remote: SocketAddress?) {
        let second = monotonicNanoseconds() / 1_000_000_000
        guard loggedAt.exchange(second, ordering: .relaxed) != second else { return }
        logger.warning(
            "a connection was refused",
            metadata: ["port": "\(port)", "from": "\(remote.map { "\($0)" } ?? "unknown")", "reason": "\(reason)"])
    }

    /// The node's page may be read in the clear from its own machine, where nobody can listen in.
    private func takesClear(from channel: any Channel) -> Bool { mode != .require || port == .http && channel.isLocal }

    private func beginTLS(behind context: ChannelHandlerContext, _ deferral: DeferredHandshake?) throws {
        let (channel, remote) = (context.channel, context.remoteAddress)
        guard let material = tls.material,
            let secrets = port == .peer ? material.forPeers?.accepting : material.forClients
        else { preconditionFailure("a port is open before TLS is loaded") }
        let handshake = Handshake(timeout: Self.handshakeTime, trust: material.trust, of: .client) { [self] in
            try tls.admit($0, on: channel, asNode: port == .peer)
        } completion: { [self] failure in
            if failure == nil { deferral?.end() }
            if let failure { log(refusal: "TLS: \(failure)", of: remote) } else { settle(channel) }
        }
        let handler = NIOSSLServerHandler(context: secrets, customVerificationCallback: handshake.verify)
        try context.pipeline.syncOperations.addHandlers([handler, handshake], position: .after(context.handler))
    }

    private final class FirstBytes: ChannelInboundHandler, RemovableChannelHandler {
        typealias InboundIn = ByteBuffer

        private let door: TLSDoor
        private let deferral: DeferredHandshake?
        private var bytes = ByteBuffer()
        private var timer: Scheduled<Void>?
        private var isRefused = false

        init(_ door: TLSDoor, behind deferral: DeferredHandshake?) { (self.door, self.deferral) = (door, deferral) }

        func handlerAdded(context: ChannelHandlerContext) {
            guard door.mode == .require else { return }
            timer = context.eventLoop.assumeIsolated().scheduleTask(in: TLSDoor.handshakeTime) {
                context.close(promise: nil)
            }
        }

        func handlerRemoved(context: ChannelHandlerContext) { timer.take()?.cancel() }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            guard !isRefused else { return }
            LoopScheduler.current?.beginWork()
            bytes.writeImmutableBuffer(unwrapInboundIn(data))
            // A record of the handshake, in a version 3.x, with a ClientHello (RFC 8446, 5.1 and 4).
            let first = Array(bytes.readableBytesView.prefix(6))
            guard first.count == 6 || first.first != 22 else { return }
            do {
                if first.count == 6, first[0] == 22, first[1] == 3, (1...4).contains(first[2]), first[5] == 1 {
                    try door.beginTLS(behind: context, deferral)
                } else if door.takesClear(from: context.channel) {
                    deferral?.end()
                    door.settle(context.channel)
                } else {
                    throw Handshake.Failure("it does not speak TLS, which this node requires")
                }
            } catch {
                isRefused = true
                door.log(refusal: "\(error)", of: context.remoteAddress)
                return context.close(promise: nil)
            }
            context.fireChannelRead(NIOAny(bytes))
            context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
    }
}

extension Channel {
    var clientAddress: IPAddress? { remoteAddress?.ipAddress.flatMap(IPAddress.init) }
    var serverAddress: IPAddress? { localAddress?.ipAddress.flatMap(IPAddress.init) }

    /// Whether the other end runs on this machine.
    var isLocal: Bool { clientAddress.map { $0.isLoopback || $0 == serverAddress } ?? false }
}
