"""Data that behaves like the builds of a program, and the faults that an older build can have on a disk."""

import os
import random

from tests.kit.harness import flip_bytes

# The bytes of an instruction, of its opcode, and of an address that changes with each build.
RECORD, OPCODE, ADDRESS = 16, 12, 3
# Builds differ at this distance, so they share no run that segments could find.
ADDRESS_STEP = 100
FAULTS = ("deleted", "changed", "rotten", "truncated")


def compiled(label, size, version):
    """Compresses to about 40 % alone, and to about 5 % against another version with the same label, whatever their sizes."""
    def stream(purpose, count):
        return random.Random(f"{label} {purpose}").randbytes(count)

    records = size // RECORD + 1
    opcodes = [stream(f"opcode {number}", RECORD) for number in range(32)] * 8  # so few that a sample of 4 KiB compresses too
    data = bytearray().join(map(opcodes.__getitem__, stream("opcodes", records)))
    for at in range(OPCODE, RECORD):
        data[at::RECORD] = stream(f"operands {at}", records)

    for at in range(ADDRESS):
        data[at::ADDRESS_STEP] = stream(f"addresses {at} of {version}", len(data[at::ADDRESS_STEP]))
    data[:RECORD] = stream(f"header of {version}", RECORD)
    return bytes(data[:size])


def spoil(path, fault):
    """Changes the file in place, so that open descriptors see the fault. Rot keeps the time stamps, and spares most of the file."""
    if fault == "deleted":
        return path.unlink()

    size = path.stat().st_size
    if not os.access(path, os.W_OK):
        path.chmod(0o600)
    if fault == "rotten":
        flip_bytes(path, range(size // 3, size, 200_000))
    elif fault == "truncated":
        os.truncate(path, size // 3)
    else:
        with open(path, "r+b") as file:
            file.write(compiled("another program", size, 1))
