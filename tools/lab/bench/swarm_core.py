#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""How many events a second the swarm core alone takes on one core, and what a pick of a chunk costs with few chunks and with
many (tools/lab/bench/swarm_core.cc)."""

import json
import os
import statistics
import subprocess

from tools.lab.bench import measure


def sections(options):
    core = str(max(os.sched_getaffinity(0)))
    command = [os.path.join(os.path.dirname(options.binary), "p2p-swarm-bench"), str(options.peers), str(options.mib),
               str(options.rounds)]
    figures = json.loads(subprocess.run(["taskset", "-c", core, *command], check=True, stdout=subprocess.PIPE).stdout)
    yield events(figures["events_per_s"], options)
    yield picks(figures["pick_ns"], options)


def events(rates, options):
    rows = [[name, measure.spread([rate / 1e6 for rate in each])] for name, each in rates.items()]
    least = min(statistics.median(each) for each in rates.values())
    return measure.Section(
        "Scheduler events", ["host", "million events/s"], rows,
        [measure.Target("at least 1,000,000 events a second", f"{least:,.0f}", least >= 1e6)],
        f"Replays the inputs of one simulated host of {options.peers} that fetch {options.mib} MiB, on one core; {options.rounds} rounds. "
        "Chunks have 1 MiB, and links 1 Gbit/s and 1 ms. The distant fetcher has chunks of 64 KiB, 10 Gbit/s and 50 ms, and so a "
        "thousand chunks in flight.")


def picks(times, options):
    rows = [[f"{int(chunks):,}", measure.spread(each, 0)] for chunks, each in times.items()]
    growth = statistics.median(many / few for many, few in zip(times["100000"], times["1000"]))
    return measure.Section(
        "Chunk selection", ["chunks", "ns per selection"], rows,
        [measure.Target("flat from 1,000 to 100,000 chunks: at most twice as much", f"{growth:.2f}", growth <= 2)],
        f"One host downloads everything from 16 peers that are also downloading; {options.rounds} rounds.")


def extend(parser):
    parser.add_argument("--peers", type=int, default=100)
    parser.add_argument("--mib", type=int, default=1000)


if __name__ == "__main__":
    measure.main(__doc__, sections, extend)
