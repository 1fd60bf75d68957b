import CairnBSON
import CairnCertificates
import CairnSecurity

extension Name {
    /// The user of `$external` that a certificate logs in as: its subject in the form of RFC 2253.
    ///
    /// A user who is stored under ``CertificateFacts/formerSubject`` keeps its certificate until it is dropped.
    ///
    /// - Parameter asked: the name that the client has given. It chooses between the two spellings.
    init(of certificate: CertificateFacts, asked: BSONString?, in directory: Directory) {
        let standard = Name(BSONString(certificate.subject), in: Name.external)
        let former = Name(BSONString(certificate.formerSubject), in: Name.external)
        self = asked != standard.name && directory.users[former] != nil ? former : standard
    }
}
