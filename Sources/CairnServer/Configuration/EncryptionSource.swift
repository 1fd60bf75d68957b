import CairnFiles
import Subprocess

/// Where a node gets its master key from.
public enum EncryptionSource: Sendable, Hashable {
    /// A file with 64 hexadecimal digits or 32 bytes.
    case file(String)
    /// The digits themselves; meant for the environment, which other users of the machine cannot read.
    case text(String)
    /// A command line for the shell that prints the digits, such as a key service's client.
    case command(String)

    /// Gets the key.
    ///
    /// - Parameter seconds: How long a command may take; a key service that does not answer must not keep a node from
    ///   saying why it does not start.
    /// - Throws: ``ConfigurationError`` that says which setting gave no key, and why. The key is in no error.
    public func masterKey(commandWithin seconds: Int = 60) async throws(ConfigurationError) -> MasterKey {
        try await masterKey(of: "encryption.key", commandWithin: seconds)
    }

    /// - Parameter setting: how errors call the key.
    func masterKey(of setting: String, commandWithin seconds: Int = 60) async throws(ConfigurationError) -> MasterKey {
        let key: String
        do {
            switch self {
            case .file(let path):
                key = "\(setting)-file"
                return try Self.parse(try PosixFileSystem().contents(of: path, limit: 4096), key, source: path)
            case .text(let text):
                key = setting
                return try Self.parse(Array(text.utf8), key, source: key)
            case .command(let command):
                key = "\(setting)-command"
                return try Self.parse(
                    await Self.output(of: command, key, within: seconds), key, source: "the output of '\(command)'")
            }
        } catch let error as FileError {
            throw ConfigurationError(
                key: "encryption", problem: "\(error)", fix: "give a key that `cairn key generate` made")
        } catch let error as ConfigurationError {
            throw error
        } catch {
            throw ConfigurationError(
                key: "\(setting)-command", problem: "\(error)", fix: "try the command in a shell")
        }
    }

    private static func parse(_ bytes: [UInt8], _ key: String, source: String) throws(ConfigurationError) -> MasterKey {
        do throws(FileError) { return try MasterKey(bytes, source: source) } catch {
            throw ConfigurationError(
                key: key, problem: error.reason + " (\(source))", fix: "make one with `cairn key generate`")
        }
    }

    /// What the command prints, if it ends well and in time.
    private static func output(of command: String, _ key: String, within seconds: Int) async throws -> [UInt8] {
        @Sendable func failure(_ problem: String) -> ConfigurationError {
            ConfigurationError(key: key, problem: "'\(command)' \(problem)", fix: "try it in a shell")
        }
        let (status, output) = try await withThrowingTaskGroup(of: (TerminationStatus, [UInt8]).self) { group in
            group.addTask {
                // In a process group of its own, so that what it has started ends with it.
                var options = PlatformOptions()
                options.processGroupID = 0
                options.teardownSequence = [
                    .send(signal: .kill, toProcessGroup: true, allowedDurationToNextStep: .seconds(1))
                ]
                let result = try await run(
                    .path("/bin/sh"), arguments: ["-c", command], platformOptions: options,
                    input: .currentStandardInput, output: .bytes(limit: 4096), error: .currentStandardError)
                return (result.terminationStatus, result.standardOutput)
            }
            group.addTask {
                try await Task.sleep(for: .seconds(seconds))
                throw failure("has not ended within \(seconds) seconds")
            }
            defer { group.cancelAll() }
            return try await group.next()!
        }
        switch status {
        case .exited(0): return output
        case .exited(let code): throw failure("ended with \(code)")
        case .signaled(let signal): throw failure("ended with signal \(signal)")
        }
    }
}
