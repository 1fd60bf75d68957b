import CairnBSON
import CairnCertificates
import CairnSecurity
import SwiftASN1
import X509

extension Name {
    /// The user of `$external` that a certificate logs in as: its subject in the form of RFC 2253.
    ///
    /// Directories also hold users under swift-certificates' spelling of a subject, with `E=` and with numbers for
    /// `UID`. Such a user keeps its certificate until it is dropped.
    ///
    /// - Parameter asked: the name that the client has given. It chooses between the two spellings.
    init(of certificate: CertificateFacts, asked: BSONString?, in directory: Directory) {
        let standard = Name(BSONString(certificate.subject), in: Name.external)
        let former = (try? DistinguishedName(derEncoded: DER.parse(certificate.encodedSubject))).map {
            Name(BSONString($0.description), in: Name.external)
        }
        self = if let former, asked != standard.name, directory.users[former] != nil { former } else { standard }
    }
}
