"""One host's libtorrent session, for busy_libtorrent.py.

    create TORRENTS DATA                  writes a torrent for each file in the folder DATA
    run TORRENTS DATA ADDRESS [PEER...]   loads the torrents, prints "ready", and connects to the peers on SIGUSR1
"""

import os
import pathlib
import signal
import sys
import time

import libtorrent

from tools.lab.cluster.scenario import chunk_rule

PORT = 6881
SETTINGS = {
    **dict.fromkeys(("enable_dht", "enable_lsd", "enable_upnp", "enable_natpmp", "enable_outgoing_utp", "enable_incoming_utp"), False),
    **dict.fromkeys(("in_enc_policy", "out_enc_policy"), int(libtorrent.enc_policy.disabled)),
    # The defaults suit a desktop, and would leave most torrents waiting for a connection or an upload slot.
    "connection_speed": 1000, "smooth_connects": False, "connections_limit": 10000, "listen_queue_size": 3000, "unchoke_slots_limit": -1,
    "alert_mask": libtorrent.alert_category.status | libtorrent.alert_category.storage, "alert_queue_size": 100000,
}


def create(torrents: pathlib.Path, data: pathlib.Path) -> None:
    torrents.mkdir()
    for source in data.iterdir():
        files = libtorrent.file_storage()
        libtorrent.add_files(files, str(source))
        torrent = libtorrent.create_torrent(files, chunk_rule(source.stat().st_size), libtorrent.create_torrent.v1_only)
        libtorrent.set_piece_hashes(torrent, str(data))
        (torrents / source.name).write_bytes(libtorrent.bencode(torrent.generate()))


def run(torrents: pathlib.Path, data: pathlib.Path, address: str, *peers: str) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])  # before the session starts its threads
    session = libtorrent.session({**SETTINGS, "listen_interfaces": f"{address}:{PORT}"})
    alerted, alert = os.pipe()
    session.set_alert_fd(alert)
    handles = []
    for torrent in sorted(torrents.iterdir()):
        parameters = libtorrent.add_torrent_params()
        parameters.ti = libtorrent.torrent_info(str(torrent))
        parameters.save_path = str(data)
        parameters.flags &= ~(libtorrent.torrent_flags.auto_managed | libtorrent.torrent_flags.paused)
        handles.append(session.add_torrent(parameters))
    ready = libtorrent.torrent_status.downloading if peers else libtorrent.torrent_status.seeding
    while not session.is_listening() or any(handle.status().state != ready for handle in handles):
        time.sleep(0.02)
    session.pop_alerts()
    print("ready", flush=True)
    signal.sigwait([signal.SIGUSR1])
    for handle in handles:
        for peer in peers:
            handle.connect_peer((peer, PORT))
    while os.read(alerted, 1):
        for event in session.pop_alerts():
            if isinstance(event, libtorrent.torrent_finished_alert):
                print("finished", time.monotonic(), flush=True)
            elif isinstance(event, libtorrent.cache_flushed_alert):
                print("flushed", flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "create":
        create(pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]))
    else:
        run(pathlib.Path(sys.argv[2]), pathlib.Path(sys.argv[3]), *sys.argv[4:])
