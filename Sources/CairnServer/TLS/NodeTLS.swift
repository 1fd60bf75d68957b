import CairnBSON
import CairnCertificates
import CairnNetwork
import CairnScheduling
import Foundation
import Logging
import NIOCore
import Synchronization

/// A node's TLS: what its files hold now, and who is connected with which certificate.
final class NodeTLS: Sendable {
    private static let lookInterval = Duration.seconds(2)
    private static let warningDays = 30

    private struct State {
        var sources: TLSSources?
        var material: TLSMaterial?
        var connections: [ObjectIdentifier: (channel: any Channel, chain: [CertificateFacts])] = [:]
    }

    private let configuration: NodeConfiguration
    private let audit: AuditLog?
    private let logger: Logger
    private let state = Mutex(State())

    init(_ configuration: NodeConfiguration, audit: AuditLog?, logger: Logger) {
        self.audit = audit
        self.configuration = configuration
        self.logger = logger
    }

    var isUsed: Bool { configuration.tls != .off || configuration.peerMode != .off }
    var material: TLSMaterial? { state.withLock { $0.material } }

    /// Reads the files. New connections use what they hold, and those of a revoked certificate end.
    ///
    /// - Returns: whether they have changed.
    /// - Throws: when the files are of no use. The node then goes on with what it had.
    @discardableResult
    func load() throws(ConfigurationError) -> Bool {
        guard isUsed else { return false }
        let sources = try TLSSources(configuration.tlsFiles)
        guard sources != state.withLock({ $0.sources }) else { return false }
        let material = try TLSMaterial(sources, for: configuration)
        if let former = self.material?.own, let missing = material.own?.hostMissing(after: former, of: configuration) {
            throw sources.refusal(
                "security.certificate", "it is not for \(missing), as the one before it is",
                "make one with 'cairn cert node' and this node's hosts")
        }
        let (isFirst, connections) = state.withLock { state in
            defer { (state.sources, state.material) = (sources, material) }
            return (state.material == nil, state.connections.values)
        }
        for (channel, chain) in connections where material.revoked.first(in: chain) != nil {
            channel.close(promise: nil)
        }
        if !isFirst { logger.notice("the files for TLS were read anew") }
        return true
    }

    /// Reads the files whenever they change, and warns of a certificate's end once a day, until the task is cancelled.
    func watch() async {
        var (lastProblem, lastWarning): (String?, String?) = (nil, nil)
        while isUsed, !Task.isCancelled {
            let warning = warning
            if let warning, warning != lastWarning { logger.warning("\(warning)") }
            lastWarning = warning
            try? await Task.sleep(for: Self.lookInterval)
            let problem = await reload().map { "\($0)" }
            if let problem, problem != lastProblem {
                logger.error("the files for TLS have changed and are not taken", metadata: ["reason": "\(problem)"])
            }
            lastProblem = problem
        }
    }

    /// ``load()`` on another thread.
    ///
    /// - Returns: why the files are not taken.
    func reload() async -> ConfigurationError? {
        let outcome = await WorkerPools.offload { [self] in Result { () throws(ConfigurationError) in try load() } }
        switch outcome {
        case .failure(let problem): return problem
        case .success(let hasChanged):
            guard hasChanged else { return nil }
            let details: Document = ["subject": material?.own.map { .text($0.subject) } ?? .null]
            await audit?.add(
                AuditEvent(
                    kind: .key, action: "newCertificates", user: nil, client: "", namespace: "admin", result: 0,
                    details: details))
            return nil
        }
    }

    /// Nil unless the certificate ends soon.
    var warning: String? {
        guard let ends = material?.ends else { return nil }
        let days = Int((ends.timeIntervalSinceNow / 86_400).rounded(.up))
        guard days <= Self.warningDays else { return nil }
        return
            "the certificate of this node \(days > 0 ? "ends in \(days) days" : "has ended"): \(ends.ISO8601Format())"
    }

    /// The certificate that the other end of a connection has shown.
    func certificate(of channel: any Channel) -> CertificateFacts? {
        state.withLock { $0.connections[ObjectIdentifier(channel)]?.chain.first }
    }

    /// For a connection to a peer; nil where those are in the clear.
    var forCallingPeers: Connector.TLS? {
        guard configuration.peerMode == .prefer || configuration.peerMode == .require else { return nil }
        guard let material, let context = material.forPeers?.calling else {
            preconditionFailure("a peer is called before TLS is loaded")
        }
        return Connector.TLS(context, trust: material.trust) { [self] in try admit($0, on: $1, asNode: true) }
    }

    /// Refuses a verified chain of which a link is revoked, and a peer whose certificate is not a node's.
    func admit(_ chain: [CertificateFacts], on channel: any Channel, asNode: Bool) throws {
        let certificate = chain.first
        let id = ObjectIdentifier(channel)
        try state.withLock { state in
            guard let material = state.material else { preconditionFailure("a handshake before TLS is loaded") }
            if asNode, !material.hasSharedKey, material.own.map({ certificate?.isOfNode(beside: $0) == true }) != true {
                throw CertificateError("\(certificate?.subject.debugDescription ?? "it") is no node of this cluster")
            }
            if let revoked = material.revoked.first(in: chain) {
                throw CertificateError("the certificate of \(revoked.subject.debugDescription) is revoked")
            }
            if certificate != nil { state.connections[id] = (channel, chain) }
        }
        guard certificate != nil else { return }
        channel.closeFuture.whenComplete { [self] _ in state.withLock { $0.connections[id] = nil } }
    }
}

extension CertificateFacts {
    /// A host by which a node could not be reached any more with this certificate; nil when there is none.
    fileprivate func hostMissing(after former: CertificateFacts, of configuration: NodeConfiguration) -> String? {
        let needed = configuration.hosts.filter(former.names)
        guard needed.isEmpty else { return needed.first { !names($0) } }
        // The node is reached by a name that it is not told, as behind a load balancer.
        return former.hosts.contains { hosts.contains($0) || names($0) } ? nil : former.hosts.first
    }
}
