internal import CX509

/// Owns one object of libcrypto: a certificate, a key, a revocation list or a store of authorities.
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

/// What `print` writes to a stream of libcrypto. It is empty after a failure: half a name may be another's.
func printed(_ print: (OpaquePointer?) -> Int32) -> String {
    guard let stream = unsafe BIO_new(BIO_s_mem()) else { return "" }
    defer { unsafe BIO_free(stream) }
    guard unsafe print(stream) >= 0 else { return "" }
    let count = unsafe BIO_ctrl_pending(stream)
    var bytes = [UInt8](repeating: 0, count: count)
    return unsafe BIO_read(stream, &bytes, Int32(count)) == count ? String(decoding: bytes, as: UTF8.self) : ""
}
