/// Seals objects that are written once and whole, as those of a backup are: `salt ‖ AES-256-GCM ‖ tag`.
///
/// Each object has a key of its own, derived from the salt and the object's name. So no nonce is used twice, and no
/// object passes for another.
package struct ObjectCipher: Sendable {
    private static let saltBytes = 16
    private static let nonce = FileCipher.Nonce(0, 0)

    private let key: [UInt8]

    /// With a new random key.
    package init() { key = KeyMaterial.random(MasterKey.byteCount) }

    private init(key: [UInt8]) { self.key = key }

    /// - Returns: nil if it was locked with another master key.
    package init?(locked: [UInt8], with master: MasterKey) {
        guard let key = ObjectCipher(key: master.bytes).open(locked, named: "") else { return nil }
        self.key = key
    }

    /// Its key, as only that master key opens it.
    package func locked(with master: MasterKey) -> [UInt8] { ObjectCipher(key: master.bytes).seal(key, named: "") }

    package func seal(_ bytes: [UInt8], named name: String) -> [UInt8] {
        let salt = KeyMaterial.random(Self.saltBytes)
        var sealed = salt
        sealed.reserveCapacity(salt.count + bytes.count + FileCipher.tagBytes)
        sealed += bytes
        cipher(salt, name).makeSealer().seal(&sealed, from: salt.count, Self.nonce)
        return sealed
    }

    /// - Returns: nil if it was changed, or sealed under another key or name.
    package func open(_ sealed: [UInt8], named name: String) -> [UInt8]? {
        let text = sealed.dropFirst(Self.saltBytes)
        guard !text.isEmpty else { return nil }
        // Safety: `text` keeps the bytes until the call has returned.
        return unsafe cipher(Array(sealed.prefix(Self.saltBytes)), name).open(text.span.bytes, Self.nonce)
    }

    private func cipher(_ salt: [UInt8], _ name: String) -> FileCipher {
        FileCipher(.none, key: KeyMaterial.derive(from: key, salt: salt, info: Array("cairn object \(name)".utf8)))
    }
}
