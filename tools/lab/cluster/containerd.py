"""A containerd of its own: all its files lie in one folder, and no kernel feature is needed."""

from __future__ import annotations

import pathlib

from tests.kit.waiting import eventually

CONFIG = """version = 2
root = "{folder}/root"
state = "{folder}/state"
disabled_plugins = ["io.containerd.grpc.v1.cri"]
[grpc]
address = "{folder}/containerd.sock"
"""


def command(folder: pathlib.Path) -> list[str]:
    """What starts it; makes the folder."""
    folder.mkdir()
    (folder / "config.toml").write_text(CONFIG.format(folder=folder))
    return ["containerd", "--config", str(folder / "config.toml")]


def starts(folder: pathlib.Path, seconds: float) -> bool:
    """Waits until it can be asked; False where it cannot in this time."""
    return eventually((folder / "containerd.sock").exists, seconds, pause=0.05)
