"""Commands that no driver would send: fields that come twice, and both opcodes on a connection that has logged in."""

import base64
import hashlib
import hmac
import socket
import struct
from collections.abc import Sequence
from typing import Any

import bson


class Fields(list):
    """A document as pairs of names and values, so that a name may come twice."""


def fields(value: Any) -> Any:
    """A copy in which every document is `Fields`."""
    if isinstance(value, (dict, Fields)):
        pairs = value.items() if isinstance(value, dict) else value
        return Fields((name, fields(inner)) for name, inner in pairs)
    return [fields(inner) for inner in value] if isinstance(value, list) else value


def encode(document: list) -> bytes:
    pairs = document if isinstance(document, Fields) else enumerate(document)
    content = b""
    for name, value in pairs:
        if isinstance(value, list):
            kind = b"\3" if isinstance(value, Fields) else b"\4"
            content += kind + str(name).encode() + b"\0" + encode(value)
        else:
            content += bson.encode({str(name): value})[4:-1]
    return struct.pack("<i", len(content) + 5) + content + b"\0"


class RawConnection:
    def __init__(self, address: str, user: str | None = None, password: str = "") -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=60)
        self.reader = self.socket.makefile("rb")
        if user:
            self.log_in(user, password)

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def exchange(self, opcode: int, content: bytes) -> bytes:
        self.socket.sendall(struct.pack("<iiii", 16 + len(content), 1, 0, opcode) + content)
        length = self.reader.read(4)
        assert length, "the node closed the connection"
        return self.reader.read(struct.unpack("<i", length)[0] - 4)[12:]

    def message(self, body: Any, sequences: Sequence[tuple[str, list]] = ()) -> dict:
        """Sends an OP_MSG."""
        content = bytes(5) + encode(fields(body))
        for name, documents in sequences:
            section = name.encode() + b"\0" + b"".join(encode(fields(document)) for document in documents)
            content += b"\1" + struct.pack("<i", len(section) + 4) + section
        return bson.decode(self.exchange(2013, content)[5:])

    def query(self, database: str, body: Any) -> dict:
        """Sends an OP_QUERY."""
        content = bytes(4) + f"{database}.$cmd\0".encode() + struct.pack("<ii", 0, -1) + encode(fields(body))
        return bson.decode(self.exchange(2004, content)[20:])

    def log_in(self, user: str, password: str) -> None:
        """SCRAM-SHA-256 (RFC 7677) as a user of admin."""
        first = f"n={user},r=aNonceOfTheTest"
        start = {"saslStart": 1, "mechanism": "SCRAM-SHA-256", "options": {"skipEmptyExchange": True}}
        reply = self.message({**start, "payload": f"n,,{first}".encode(), "$db": "admin"})
        challenge = reply["payload"].decode()
        given = dict(part.split("=", 1) for part in challenge.split(","))
        salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(given["s"]), int(given["i"]))
        key, last = hmac.digest(salted, b"Client Key", "sha256"), f"c=biws,r={given['r']}"
        signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{last}".encode(), "sha256")
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature))).decode()
        step = {"saslContinue": 1, "conversationId": reply["conversationId"], "payload": f"{last},p={proof}".encode()}
        assert self.message({**step, "$db": "admin"})["done"]
