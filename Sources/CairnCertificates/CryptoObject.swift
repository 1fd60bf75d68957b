internal import CX509

/// Owns one object of libcrypto: a certificate, a revocation list or a store of authorities.
///
/// Safety: nobody changes the object once it is shared, and libcrypto locks what it caches in it.
@safe final class CryptoObject: @unchecked Sendable {
    private let pointer: OpaquePointer
    private let free: (OpaquePointer?) -> Void

    /// Nil for no object, which is how libcrypto fails.
    init?(_ pointer: OpaquePointer?, free: @escaping (OpaquePointer?) -> Void) {
        guard let pointer = unsafe pointer else {
            ERR_clear_error()
            return nil
        }
        unsafe self.pointer = pointer
        unsafe self.free = free
    }

    deinit { unsafe free(pointer) }

    /// The object, and all that libcrypto's `get0` functions return of it, is valid while `body` runs.
    func with<Result>(_ body: (OpaquePointer) -> Result) -> Result {
        withExtendedLifetime(self) { unsafe body(pointer) }
    }
}
