"""libtorrent for the crowd lab, over TCP and otherwise with its default settings.

    tracker TORRENTS DATA TRACKER        writes a torrent for the file in the folder DATA, and runs an HTTP tracker at that address
    peer TORRENTS DATA TRACKER ADDRESS   joins the swarm after a line on stdin, and links the complete file into the working folder

Both print a line when they are ready.
"""

import http.server
import os
import pathlib
import random
import signal
import socket
import sys
import time

import libtorrent

from tools.lab.cluster.libtorrent_peer import PORT, create

TRACKER_PORT = 6969
ANNOUNCE_INTERVAL_S = 5
PEERS_PER_RESPONSE = 50
POLL_S = 0.5
SETTINGS: dict[str, object] = {
    **dict.fromkeys(("enable_dht", "enable_lsd", "enable_upnp", "enable_natpmp", "enable_outgoing_utp", "enable_incoming_utp"), False),
    "min_announce_interval": ANNOUNCE_INTERVAL_S, "alert_mask": 0, "aio_threads": 1,
}


class Tracker(http.server.ThreadingHTTPServer):
    request_queue_size = 4096
    peers: set[bytes] = set()  # in the compact form of a response

    def server_bind(self) -> None:
        """Skips the reverse lookup of the address, since the lab has no DNS."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)


class Announce(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        caller = socket.inet_aton(self.client_address[0]) + PORT.to_bytes(2, "big")
        Tracker.peers.add(caller)
        others = list(Tracker.peers - {caller})
        random.shuffle(others)
        body = libtorrent.bencode({"interval": ANNOUNCE_INTERVAL_S, "min interval": ANNOUNCE_INTERVAL_S,
                                   "peers": b"".join(others[:PEERS_PER_RESPONSE])})

        self.send_response(http.HTTPStatus.OK)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def run_tracker(torrents: pathlib.Path, data: pathlib.Path, tracker: str) -> None:
    create(torrents, data)
    with Tracker((tracker, TRACKER_PORT), Announce) as server:
        print("ready", flush=True)
        server.serve_forever()


def run_peer(torrents: pathlib.Path, data: pathlib.Path, tracker: str, address: str) -> None:
    session = libtorrent.session(SETTINGS | {"listen_interfaces": f"{address}:{PORT}"})
    [torrent] = torrents.iterdir()
    parameters = libtorrent.add_torrent_params()
    parameters.ti = libtorrent.torrent_info(str(torrent))
    parameters.trackers = [f"http://{tracker}:{TRACKER_PORT}/announce"]
    parameters.save_path = str(data)
    parameters.flags &= ~(libtorrent.torrent_flags.auto_managed | libtorrent.torrent_flags.paused)
    print("ready", flush=True)

    sys.stdin.readline()
    handle = session.add_torrent(parameters)
    while not handle.status().is_seeding:
        time.sleep(POLL_S)
    os.link(data / torrent.name, torrent.name)
    signal.pause()


if __name__ == "__main__":
    if sys.argv[1] == "tracker":
        run_tracker(pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]), *sys.argv[4:])
    else:
        run_peer(pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]), *sys.argv[4:])
