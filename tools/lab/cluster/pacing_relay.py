#!/usr/bin/env python3
"""usage: pacing_relay.py PORT TARGET_PORT BYTES_PER_SECOND DELAY_SECONDS

Relays TCP to a server on loopback, and caps each connection as S3 does. The kernel paces the packets, so a connection gets no initial burst,
which many short requests could exploit. The connection and each message of the client wait for the delay, as for a round trip.
"""

import contextlib
import fcntl
import os
import socket
import sys
import threading
import time

SO_MAX_PACING_RATE = 47
PIPE_BYTES = 1 << 20
splice = os.splice  # type: ignore[attr-defined]


def forward(source: socket.socket, sink: socket.socket, delay: float = 0) -> None:
    reading, writing = os.pipe()
    with contextlib.suppress(OSError):
        fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    with contextlib.suppress(OSError):
        while count := splice(source.fileno(), writing, PIPE_BYTES):
            if delay:
                time.sleep(delay)
            while count:
                count -= splice(reading, sink.fileno(), count)
    os.close(reading)
    os.close(writing)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def relay(client: socket.socket, target_port: int, rate: int, delay: float) -> None:
    time.sleep(delay)
    with client, socket.create_connection(("127.0.0.1", target_port)) as server:
        client.setsockopt(socket.SOL_SOCKET, SO_MAX_PACING_RATE, rate)
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        requests = threading.Thread(target=forward, args=(client, server, delay))
        requests.start()
        forward(server, client)
        requests.join()


def main() -> None:
    port, target_port, rate = map(int, sys.argv[1:4])
    with socket.create_server(("", port), backlog=1024) as listener:
        print("listening", flush=True)
        while True:
            threading.Thread(target=relay, args=(listener.accept()[0], target_port, rate, float(sys.argv[4]))).start()


if __name__ == "__main__":
    main()
