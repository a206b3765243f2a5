"""Chooses and probes TCP ports on loopback."""

import random
import socket


def free_port():
    """A port below the ephemeral range that is unused, and that no other running test was given."""
    while True:
        port = random.randrange(15_000, 32_000)
        claim = socket.socket(socket.AF_UNIX)
        try:
            claim.bind(f"\0p2p-test-port-{port}")
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            claim.close()
            continue
        claim.detach()  # open until this process ends
        return port


def reserved_address() -> str:
    """Unlike with port 0, no other test's process answers there before the server starts or after it has stopped."""
    return f"127.0.0.1:{free_port()}"


def is_listening(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=1).close()
    except OSError:
        return False
    return True
