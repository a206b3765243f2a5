"""Checks whether this machine can mount with FUSE."""

import ctypes.util
import functools
import os
import shutil
import subprocess
import tempfile


@functools.cache
def what_is_missing():
    """Why this host cannot mount; None where it can."""
    try:
        ctypes.CDLL(ctypes.util.find_library("fuse3") or "libfuse3.so.3")
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError as why:
        return f"this host cannot mount: {why}"
    if os.geteuid() == 0:  # in some containers root may mount nothing
        with tempfile.TemporaryDirectory() as folder:
            if subprocess.run(["mount", "-t", "tmpfs", "none", folder], capture_output=True, check=False).returncode != 0:
                return "nothing can be mounted here"
            subprocess.run(["umount", folder], check=True)
    missing = [tool for tool in ("fusermount3", "git") if not shutil.which(tool)]
    return f"there is no {' and no '.join(missing)} here" if missing else None
