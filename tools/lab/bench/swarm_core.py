#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""What a pick of a chunk costs with few chunks and with many (tools/lab/bench/swarm_core.cc)."""

import json
import os
import statistics
import subprocess

from tools.lab.bench import measure


def sections(options):
    core = str(max(os.sched_getaffinity(0)))
    command = [os.path.join(os.path.dirname(options.binary), "p2p-swarm-bench"), str(options.rounds)]
    figures = json.loads(subprocess.run(["taskset", "-c", core, *command], check=True, stdout=subprocess.PIPE).stdout)
    yield picks(figures, options)


def picks(times, options):
    rows = [[f"{int(chunks):,}", measure.spread(each, 0)] for chunks, each in times.items()]
    growth = statistics.median(many / few for many, few in zip(times["100000"], times["1000"]))
    return measure.Section(
        "Chunk selection", ["chunks", "ns per selection"], rows,
        [measure.Target("flat from 1,000 to 100,000 chunks: at most twice as much", f"{growth:.2f}", growth <= 2)],
        f"One host downloads everything from 16 peers that are also downloading; {options.rounds} rounds.")


if __name__ == "__main__":
    measure.main(__doc__, sections)
