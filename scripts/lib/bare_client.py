"""A client for benchmarks that speaks the wire protocol itself."""

import socket
import struct
import sys
from typing import Any

import bson
from bson.raw_bson import DEFAULT_RAW_BSON_OPTIONS, RawBSONDocument


class Connection:
    """A driver's work would take more of the shared processors than the nodes' does."""

    def __init__(self, port: int, database: str) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.database = database

    def message(self, command: dict[str, Any]) -> bytes:
        body = bson.encode({**command, "$db": self.database})
        return struct.pack("<iiiiIB", len(body) + 21, 1, 0, 2013, 0, 0) + body

    def receive(self) -> bytes:
        (size,) = struct.unpack("<i", self.socket.recv(4, socket.MSG_WAITALL))
        return self.socket.recv(size - 4, socket.MSG_WAITALL)[17:]

    def ask(self, command: dict[str, Any]) -> RawBSONDocument:
        self.socket.sendall(self.message(command))
        reply = RawBSONDocument(self.receive(), DEFAULT_RAW_BSON_OPTIONS)
        if not reply["ok"]:
            sys.exit(f"{next(iter(command))}: {reply['errmsg']}")
        return reply
