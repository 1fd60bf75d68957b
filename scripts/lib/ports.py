"""Ports for local clusters that run side by side, in tests and benchmarks."""

import random
import socket

# Node n has base + n - 1 for clients, 100 more for peers, and 1000 more for HTTP.
OFFSETS = (0, 100, 1000)
NODES_MAX = 19
# No two bases share a port, and all ports are below those that outgoing connections get.
BASES = [
    thousands + hundreds + twenties
    for thousands in range(20000, 32000, 2000)
    for hundreds in range(0, 1000, 200)
    for twenties in range(0, 100, NODES_MAX + 1)
]

claims: dict[int, socket.socket] = {}


def free_base_port() -> int:
    """A base whose ports are free. No other process is given it until `release`, or until this one ends.

    That a port is free now is not enough: a node that a test has killed needs its port back. So the process listens on
    the port behind the last node's, and the kernel keeps the claim.
    """
    for base in random.SystemRandom().sample(BASES, len(BASES)):
        try:
            claim = socket.create_server(("127.0.0.1", base + NODES_MAX))
        except OSError:
            continue
        if all(
            is_free(base + offset + node)
            for offset in OFFSETS
            for node in range(NODES_MAX)
        ):
            claims[base] = claim
            return base
        claim.close()
    raise RuntimeError("no free ports between 20000 and 32000")


def release(base: int) -> None:
    if claim := claims.pop(base, None):
        claim.close()


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True
