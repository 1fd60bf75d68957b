import Glibc
import NIOCore

extension SocketEndpoint {
    /// Runs what binds this address, and says in words why it could not.
    ///
    /// - Parameters:
    ///   - purpose: whom the address is for.
    ///   - key: the setting that names it.
    func listen<Result>(
        for purpose: String, key: String = "cluster.nodes", _ start: (SocketEndpoint) async throws -> Result
    ) async throws -> Result {
        func refusal(_ reason: String, _ fix: String) -> ConfigurationError {
            self.refusal(for: purpose, key: key, reason, fix)
        }
        try requireAddress(for: purpose, key: key)
        do { return try await start(self) } catch let error as IOError {
            throw switch error.errnoCode {
            case EADDRINUSE: refusal("the port is in use", "stop what uses the port, or choose another")
            case EADDRNOTAVAIL: refusal("this machine has no such address", "name one that it has")
            case EACCES: refusal("this user may not use the port", "choose one above 1023")
            default: refusal("\(error)", "choose another")
            }
        }
    }

    /// Refuses a name that does not resolve.
    func requireAddress(for purpose: String, key: String = "cluster.nodes") throws(ConfigurationError) {
        guard (try? SocketAddress.makeAddressResolvingHost(host, port: port)) == nil else { return }
        throw refusal(
            for: purpose, key: key, "the name '\(host)' does not resolve", "check its spelling, or write an IP address")
    }

    private func refusal(for purpose: String, key: String, _ reason: String, _ fix: String) -> ConfigurationError {
        ConfigurationError(
            key: key, problem: "the \(purpose) address \(self) cannot be listened on (\(reason))", fix: fix)
    }
}
