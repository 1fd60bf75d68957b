"""A run on a closed cluster: its certificates and users, and how the rig's processes get in with them."""

import os
import pathlib
import secrets
import subprocess
import urllib.parse

# The rig's connection string with USER and HOSTS to fill in. Its workers inherit it; an open cluster has none.
ADDRESS = "CAIRN_FAULT_ADDRESS"
CERTIFICATES = "CAIRN_FAULT_CERTIFICATES"
# May do all that the rig does. The Swift client's other user routes for itself.
OWNER, ROUTER = "rig", "router"


def uri(hosts: str, *options: str) -> str:
    """For a driver or a subcommand; `hosts` has commas between its addresses."""
    text = os.environ.get(ADDRESS, "mongodb://HOSTS/").replace("USER", OWNER, 1)
    text = text.replace("HOSTS", hosts, 1)
    for option in options:
        text += f"{'&' if '?' in text else '?'}{option}"
    return text


def certificates() -> pathlib.Path | None:
    folder = os.environ.get(CERTIFICATES)
    return pathlib.Path(folder) if folder else None


class Secrets:
    """Made by the executable's own commands, as an owner makes them."""

    def __init__(self, binary: pathlib.Path, folder: pathlib.Path) -> None:
        self.binary, self.folder = binary, folder
        self.cairn("cert", "ca", "--dir", folder)
        self.cairn("cert", "client", OWNER, "--dir", folder)
        password = secrets.token_hex(16)
        (folder / "password").write_text(password)
        self.tls = f"tls=true&tlsCAFile={urllib.parse.quote(str(folder / 'ca.pem'))}"
        os.environ[ADDRESS] = f"mongodb://USER:{password}@HOSTS/?{self.tls}"
        os.environ[CERTIFICATES] = str(folder)

    def cairn(self, *words: object, prefix: tuple[str, ...] = ()) -> None:
        command = [*prefix, str(self.binary), *map(str, words)]
        done = subprocess.run(command, text=True, capture_output=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"cairn {words[0]} {words[1]}: {done.stderr}")

    def settings(self, host: str) -> dict[str, str]:
        """The environment of a node on that host."""
        certificate = self.folder / f"node-{host}.pem"
        if not certificate.exists():
            self.cairn("cert", "node", host, "--dir", self.folder)
        return {
            "CAIRN_SECURITY_USERS": "require",
            "CAIRN_SECURITY_TLS": "require",
            "CAIRN_SECURITY_AUTHORITY": str(self.folder / "ca.pem"),
            "CAIRN_SECURITY_CERTIFICATE": str(certificate),
        }

    def add_users(self, address: str, on_node: tuple[str, ...]) -> None:
        """`on_node` runs a command on the machine of the node at that address."""
        add = ("user", "add", "--password-file", self.folder / "password")
        stranger = f"mongodb://{address}/?{self.tls}"
        self.cairn(*add, OWNER, "--role", "root", stranger, prefix=on_node)
        self.cairn(*add, ROUTER, "--role", "__system", uri(address))
        subject = f"CN={OWNER},OU=users,O=Cairn"
        external = ("--database", "$external", "--role", "root@admin")
        self.cairn(*add, subject, *external, uri(address))
