"""Certificates of authorities that OpenSSL runs: chains, revocation, subjects, kinds of keys, and saving files."""

import contextlib
import itertools
import pathlib
import shutil
import ssl
import subprocess

import pytest
from closed import code, running
from conftest import Cluster, free_base_port
from pymongo import MongoClient
from test_tls import HELLO, PEER_FRAME, Certificates, cairn, connect, is_answered, serial_number

MARK = b"\xef\xbb\xbf"
P256 = "ec -pkeyopt ec_paramgen_curve:P-256"
PSS = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"
NODE = "subjectAltName=IP:127.0.0.1"
# The options that make a key, and those with which an authority of that kind signs.
KINDS = {
    "P-521": ("ec -pkeyopt ec_paramgen_curve:P-521", ""),
    "Ed25519": ("ed25519", ""),
    "RSA-PSS": ("rsa:2048", PSS),
}


def openssl(folder, words, *more):
    return subprocess.check_output(["openssl", *words.split(), *more], cwd=folder, text=True, stderr=subprocess.PIPE)


class Holder:
    """A key and its certificate. `file` has both, and the chain between the certificate and the root."""

    numbers = itertools.count(1000)

    def __init__(self, folder, subject, *extensions, issuer=None, key=P256, signing="", serial=None, mask="utf8only"):
        number = next(self.numbers)
        self.folder, self.signing = folder / str(number), signing
        self.folder.mkdir()
        (self.folder / "config").write_text(
            f"[req]\ndistinguished_name = names\nstring_mask = {mask}\n[names]\n"
            "[ca]\ndefault_ca = own\n[own]\ndatabase = index\ndefault_md = default\ndefault_crl_days = 9\n"
        )
        (self.folder / "index").touch()
        words = f"req -x509 -config config -utf8 -newkey {key} -nodes -keyout key -out cert -days 90"
        words += f" -set_serial {serial or number} {(issuer or self).signing}"
        words += "".join(f" -addext {extension}" for extension in ("subjectKeyIdentifier=hash", *extensions))
        if issuer:
            words += f" -CA {issuer.folder}/cert -CAkey {issuer.folder}/key -addext authorityKeyIdentifier=keyid"
        openssl(self.folder, words, "-subj", subject)
        self.certificate = (self.folder / "cert").read_text()
        self.chain = self.certificate + issuer.chain if issuer else ""
        self.file = self.folder / "whole.pem"
        self.file.write_text(self.chain + (self.folder / "key").read_text())

    def issue(self, subject, *extensions, **options):
        return Holder(self.folder.parent, subject, *extensions, issuer=self, **options)

    def delegate(self, subject):
        return self.issue(subject, "basicConstraints=critical,CA:true", "keyUsage=keyCertSign,cRLSign")

    def list_of(self, revoked):
        authority = "ca -config config -cert cert -keyfile key"
        openssl(self.folder, f"{authority} -revoke {revoked.folder}/cert")
        return openssl(self.folder, f"{authority} -gencrl")

    @property
    def subject(self):
        return openssl(self.folder, "x509 -in cert -noout -subject -nameopt RFC2253").strip().removeprefix("subject=")


def root(folder, subject, constraint="", **options):
    uses = "keyUsage=keyCertSign,cRLSign"
    return Holder(folder, subject, f"basicConstraints=critical,CA:true{constraint}", uses, **options)


class Site(Cluster):
    """One node that believes several authorities."""

    def __init__(self, folder):
        self.main, self.other = root(folder, "/CN=main"), root(folder, "/CN=other")
        self.namesake, self.flat = root(folder, "/CN=main"), root(folder, "/CN=flat", ",pathlen:0")
        self.kinds = {
            name: root(folder, f"/CN={name}", key=key, signing=signing) for name, (key, signing) in KINDS.items()
        }
        roots = [self.main, self.other, self.namesake, self.flat, *self.kinds.values()]
        self.authority, self.revoked, self.own = folder / "ca.pem", folder / "revoked.pem", folder / "node.pem"
        self.authority.write_text("".join(one.certificate for one in roots))
        self.revoked.touch()
        shutil.copy(self.main.issue("/O=hill/CN=node", NODE).file, self.own)
        files = {"AUTHORITY": self.authority, "REVOKED": self.revoked, "CERTIFICATE": self.own, "TLS": "require"}
        super().__init__(1, {f"CAIRN_SECURITY_{name}": str(value) for name, value in files.items()})
        self.address = f"{self.uri}?tlsCAFile={self.authority}"

    def context(self, holder=None, newest=ssl.TLSVersion.TLSv1_3):
        context = ssl.create_default_context(cafile=self.authority)
        context.maximum_version = newest
        if holder:
            context.load_cert_chain(holder.file)
        return context

    def admits(self, holder, **options):
        return is_answered(self.base, self.context(holder, **options), HELLO)

    def admits_as_peer(self, holder):
        return is_answered(self.base + 100, self.context(holder), PEER_FRAME)

    def reload(self):
        with MongoClient(self.address, tlsAllowInvalidCertificates=True) as client:
            client.admin.command("rotateCertificates")

    @contextlib.contextmanager
    def showing(self, holder):
        """Puts another certificate into the node's file for a while."""
        before = self.own.read_text()
        shutil.copy(holder.file, self.own)
        try:
            yield
        finally:
            self.own.write_text(before)
            self.reload()

    def revoke(self, text):
        self.revoked.write_text(text)
        self.reload()

    def user_of(self, holder, **options):
        own = {"tlsCertificateKeyFile": str(holder.file), "authMechanism": "MONGODB-X509"}
        with MongoClient(self.address, **own, **options) as client:
            return client.admin.command("connectionStatus")["authInfo"]["authenticatedUsers"][0]["user"]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with running(Site(tmp_path_factory.mktemp("site"))) as site:
        yield site


@pytest.mark.parametrize("form", ["certificate", "list"])
def test_E16_a_revoked_authority_takes_its_clients_and_nodes_with_it(site, form):
    fallen, sound = site.main.delegate(f"/CN=fallen {form}"), site.main.delegate(f"/CN=sound {form}")
    ada, node = fallen.issue("/CN=ada"), fallen.issue("/O=hill/CN=node")
    assert site.admits_as_peer(node)
    context = site.context(ada)
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(connect(site.base, context))
        first.sendall(HELLO)
        assert first.recv(4096)
        # A resumed session shows no chain.
        second = context.wrap_socket(connect(site.base), server_hostname="127.0.0.1", session=first.session)
        stack.enter_context(second).sendall(HELLO)
        assert second.recv(4096) and second.session_reused
        site.revoke(site.main.list_of(fallen) if form == "list" else fallen.certificate)
        assert first.recv(4096) == second.recv(4096) == b""
    assert not site.admits(ada) and not site.admits_as_peer(node)
    assert site.admits(sound.issue("/CN=ada"))


@pytest.mark.parametrize("form, serial", [("certificate", 98), ("list", 99)])
def test_E16_a_serial_number_is_revoked_for_its_own_authority_alone(site, form, serial):
    between = site.main.delegate(f"/CN=between {form}")
    authorities = (site.main, site.other, site.namesake, between)
    holders = [authority.issue("/CN=ada", serial=serial) for authority in authorities]
    for authority, revoked in zip(authorities, holders):
        site.revoke(authority.list_of(revoked) if form == "list" else revoked.certificate)
        assert [site.admits(holder) for holder in holders] == [holder is not revoked for holder in holders]


def test_E15_a_chain_keeps_to_the_constraints_of_its_authorities(site):
    assert site.admits(site.flat.issue("/CN=ada"))
    assert not site.admits(site.flat.delegate("/CN=too deep").issue("/CN=ada"))
    assert not site.admits(site.main.issue("/CN=no authority").issue("/CN=ada"))
    assert not site.admits(site.main.issue("/CN=ada", "extendedKeyUsage=serverAuth"))


def test_E15_the_swift_client_keeps_to_the_constraints_too(site):
    with site.showing(site.flat.delegate("/CN=too deep").issue("/O=hill/CN=node", NODE)):
        site.reload()
        assert "path length constraint exceeded" in cairn("status", site.address, check=False)


@pytest.mark.parametrize("kind", KINDS)
def test_each_kind_of_key_serves_clients_nodes_and_the_swift_client(site, kind):
    holder = site.kinds[kind].issue("/O=hill/CN=node", NODE, key=KINDS[kind][0])
    with site.showing(holder):
        site.reload()
        assert site.admits(holder) and site.admits(holder, newest=ssl.TLSVersion.TLSv1_2)
        assert site.admits_as_peer(holder)
        assert "cluster level" in cairn("status", f"{site.address}&tlsCertificateKeyFile={holder.file}")


def test_a_key_for_pss_alone_serves_an_authority_and_is_explained_to_a_node(site, tmp_path):
    key, authorities = "rsa-pss -pkeyopt rsa_keygen_bits:2048", site.authority.read_text()
    authority = root(tmp_path, "/CN=pss alone", key=key)
    site.authority.write_text(authorities + authority.certificate)
    try:
        site.reload()
        assert site.admits(authority.issue("/CN=ada"))
        with site.showing(site.main.issue("/O=hill/CN=node", NODE, key=key)):
            assert "of the type RSA-PSS" in cairn("cert", "reload", site.address, check=False)
    finally:
        site.authority.write_text(authorities)


@pytest.mark.parametrize(
    "subject, mask",
    [
        ("/DC=org/DC=hill/UID=ada/CN=Ada/emailAddress=ada@hill.example", "utf8only"),
        ("/O=Hill, Stone & Co/street=Quarry 1/serialNumber=7/title=Dr/CN=Ada+GN=Augusta", "utf8only"),
        ("/O=hill/CN=J\u00f6rg_1", "nombstr"),
        ("/O=hill/CN=\u77f3", "pkix"),
    ],
)
def test_a_subject_is_spelt_as_openssl_prints_it(site, subject, mask):
    holder = site.main.issue(subject, mask=mask)
    with MongoClient(site.address) as client:
        client["$external"].command("createUser", holder.subject, roles=[])
    assert site.user_of(holder) == site.user_of(holder, username=holder.subject) == holder.subject
    assert holder.subject in cairn("cert", "show", holder.file)


def test_a_user_of_the_former_spelling_keeps_its_certificate_until_it_is_dropped(site):
    holder = site.main.issue("/UID=bob/CN=Bob/emailAddress=bob@hill.example")
    former = "E=bob@hill.example,CN=Bob,0.9.2342.19200300.100.1.1=bob"
    with MongoClient(site.address) as client:
        client["$external"].command("createUser", former, roles=[])
        assert site.user_of(holder) == site.user_of(holder, username=former) == former
        client["$external"].command("createUser", holder.subject, roles=[])
        assert site.user_of(holder) == former
        assert site.user_of(holder, username=holder.subject) == holder.subject
        client["$external"].command("dropUser", former)
    assert site.user_of(holder) == holder.subject
    assert code(lambda: site.user_of(holder, username=former)) == 18


@pytest.mark.parametrize(
    "subject, mask, former",
    [
        ("/DC=org/C=NO/ST=a/L=b/street=c/OU=d/title=Dr", "utf8only", "2.5.4.12=Dr,OU=d,STREET=c,L=b,ST=a,C=NO,DC=org"),
        ("/O=Hill, <Stone>;/CN=Eve+GN=Augusta", "utf8only", r"CN=Eve+2.5.4.42=Augusta,O=Hill\, \<Stone\>\;"),
        ("/O=# #a# b  /CN=J\u00f6rg", "utf8only", "CN=J\u00f6rg," + r"O=\#\ \#a# b\ \ "),
        ("/O=hill/CN=a_", "nombstr", r"CN=ASN1Any([20\, 2\, 97\, 95]),O=hill"),
        ("/O=hill/CN=\u77f4", "pkix", "CN=ASN1Any([30\\, 2\\, 119\\, 244]),O=hill"),
    ],
)
def test_a_user_of_the_former_spelling_logs_in_whatever_its_subject_has(site, subject, mask, former):
    holder = site.main.issue(subject, mask=mask)
    with MongoClient(site.address) as client:
        client["$external"].command("createUser", former, roles=[])
    assert site.user_of(holder) == former != holder.subject


@pytest.mark.parametrize(
    "key, signature",
    [
        ("ec -pkeyopt ec_paramgen_curve:P-384", "ecdsa-with-SHA384"),
        ("rsa:2048", "sha256WithRSAEncryption"),
        ("ed25519", "ED25519"),
    ],
)
def test_an_authority_that_openssl_made_signs_for_nodes(tmp_path, key, signature):
    authority = root(tmp_path, "/C=NO/O=hill+OU=top/CN=own", key=key)
    shutil.copy(authority.folder / "cert", tmp_path / "ca.pem")
    shutil.copy(authority.folder / "key", tmp_path / "ca.key")
    shown = cairn("cert", "node", "::1", "10.0.0.1", "*.hill.example", "--dir", tmp_path)
    assert "a node: CN=::1,OU=nodes,O=hill+OU=top" in shown and "0:0:0:0:0:0:0:1, 10.0.0.1, *.hill.example" in shown
    assert "OK" in openssl(tmp_path, "verify -x509_strict -CAfile ca.pem node-::1.pem")
    assert signature in openssl(tmp_path, "x509 -noout -text -in node-::1.pem")
    assert "is no host name" in cairn("cert", "node", "a,IP:10.0.0.2", "--dir", tmp_path, check=False)
    shutil.copy(root(tmp_path, "/CN=other").folder / "key", tmp_path / "ca.key")
    assert "not that of its certificate" in cairn("cert", "client", "ada", "--dir", tmp_path, check=False)


def test_E16_a_renewed_certificate_for_another_host_is_not_taken(site):
    number = serial_number(site, site)
    with site.showing(site.main.issue("/O=hill/CN=node", "subjectAltName=DNS:other.example")):
        assert "it is not for 127.0.0.1" in cairn("cert", "reload", site.address, check=False)
        assert serial_number(site, site) == number


def test_E15_a_node_does_not_start_with_a_certificate_that_its_peers_would_refuse(tmp_path):
    certificates, base = Certificates(tmp_path / "certs"), free_base_port()
    settings = certificates.settings(CERTIFICATE=certificates.make("node", "other.example"))
    settings["CAIRN_CLUSTER_NODES"] = ",".join(
        f"{n + 1} client=127.0.0.1:{base + n} peer=127.0.0.1:{base + 100 + n} http=127.0.0.1:{base + 1000 + n}"
        for n in range(3)
    )
    # A node that takes the certificate fails at this.
    (tmp_path / "file").touch()
    said = cairn("serve", "--node", 1, "--data", tmp_path / "file", check=False, **settings)
    assert "it is not for 127.0.0.1" in said


def as_windows_saves(*files):
    return b"".join(MARK + pathlib.Path(file).read_bytes().replace(b"\n", b"\r\n") for file in files)


def test_a_byte_order_mark_changes_no_file_of_the_swift_client(site, tmp_path):
    ada = site.main.issue("/CN=ada")
    (tmp_path / "ca.pem").write_bytes(as_windows_saves(site.other.folder / "cert", site.authority))
    (tmp_path / "ada.pem").write_bytes(as_windows_saves(ada.folder / "cert", ada.folder / "key"))
    options = f"tlsCAFile={tmp_path}/ca.pem&tlsCertificateKeyFile={tmp_path}/ada.pem"
    assert "cluster level" in cairn("status", f"{site.uri}?{options}")


def test_a_byte_order_mark_changes_no_master_key(tmp_path):
    key = tmp_path / "master.key"
    key.write_text(cairn("key", "generate"))
    with running(Cluster(1, {"CAIRN_ENCRYPTION_KEY_FILE": str(key)})) as cluster:
        cluster.node(1).hill.stones.insert_one({"_id": 1})
        cluster.run("down")
        key.write_bytes(as_windows_saves(key))
        assert cluster.up().node(1).hill.stones.find_one() == {"_id": 1}
