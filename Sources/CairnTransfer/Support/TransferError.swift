/// Why a backup, a restore or a migration cannot go on, in words for its operator.
package struct TransferError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
