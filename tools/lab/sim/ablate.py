#!/usr/bin/env -S sh -c 'exec "$(dirname "$0")/../../../tests/env.sh" python3 -B "$0" "$@"'
"""Turns each rule of peer/tuning.h off in turn, and prints the simulated figure that suffers most, and the one that gains most.

A figure is the mean over the seeds, as a change from the defaults, with its standard error. A rule that changes no trace is unused here:
the simulator has no readers, for example.
"""

import argparse
import concurrent.futures
import json
import math
import os
import statistics
import subprocess

SCENARIOS = {
    "uniform": "--peers 100 --size 64MB --chunk 256KiB --up 125MB/s --down 125MB/s",
    "large": "--peers 400 --size 32MiB --chunk 256KiB --up 125MB/s --down 125MB/s --latency 100us --no-direct",
    "pair": "--peers 1 --size 256MB --up 125MB/s --down 125MB/s --latency 20ms",
    "few-chunks": "--peers 60 --size 4MiB --up 2Mbit/s --down 2Mbit/s --queue 100ms --no-direct",
    "holders": "--peers 10 --size 32MiB --seeders 3 --up 50Mbit/s --down 50Mbit/s --seed-up 10Mbit/s",
    "seeders": "--peers 3 --size 32MiB --seeders 8 --up 50Mbit/s --down 50Mbit/s --seed-up 5Mbit/s --latency 10ms",
    "unequal": "--peers 40 --size 16MB --up 3MB/s --down 3MB/s --churn 0.25 --slow 0.2:300kB/s --arrive 2s",
    "vanish": "--peers 40 --size 8MiB --up 4Mbit/s --down 4Mbit/s --vanish 0.3@25%",
    "parts": "--peers 40 --size 64MB --up 3MB/s --down 3MB/s --parts 0.7:0.05 --linger 30s",
    "slow-origin": "--peers 60 --size 24MB --chunk 256KiB --up 12MB/s --down 12MB/s --seed-up 3MB/s --latency 5ms --origin",
    "sites": "--peers 18 --size 16MiB --up 100Mbit/s --down 100Mbit/s --racks 3:20Mbit/s --nat --no-zones",
    "origin": "--peers 20 --size 80MB --chunk 256KiB --up 12MB/s --down 12MB/s --origin",
    "many": "--peers 8 --size 32MiB --contents 20 --up 50Mbit/s --down 50Mbit/s --queue 50ms --no-direct",
    "sizes": "--peers 8 --sizes 256KiB:16MiB --contents 8 --up 50Mbit/s --down 50Mbit/s --background 2 --slow 0.25:10Mbit/s",
    "many-holders": "--peers 4 --size 48MiB --contents 30 --seeders 5 --up 50Mbit/s --down 50Mbit/s --seed-up 10Mbit/s",
    "many-slow": "--peers 8 --size 32MiB --contents 8 --up 50Mbit/s --down 50Mbit/s --slow 0.4:4Mbit/s --jitter 2s",
    "many-pair": "--peers 1 --size 512MB --contents 8 --up 125MB/s --down 125MB/s --latency 10ms",
    "hotfix": "--peers 8 --size 48MiB --late 4MiB@2s --up 50Mbit/s --down 50Mbit/s --queue 50ms",
    "gather": "--peers 8 --size 32MiB --gather --up 50Mbit/s --down 50Mbit/s",
}
MANY = 100_000
RULES = [
    "few_whole=0 few_useful=0", "search_time=4s", "tell_interval=0s", "first_window_chunks=8", "window_time=0s", f"least_relay_window={MANY}",
    f"served_at_once={MANY}", "site_activity=0s", "filling_share=1", f"ordered_share={MANY}",
    f"min_ordered_bytes={MANY ** 3}", "max_stuck_factor=1", "max_frame_gap=1h", "shared_endgame_delay=0s", "first_slots=8", "seeder_slots=8",
    f"shared_source_slots={MANY}", "min_slot_timeout=1h max_slot_timeout=1h",
    f"sends_per_fair_send={MANY}", "turn_spacing=1h", "exclusive_time=0s", "urgent_weight=1", "similar_rank=0", "similar_speed=1e9",
    f"pipelined_chunks={MANY}", "busy_share=1e9", "min_probe_period=1h",
]
Run = dict[str, float] | None  # None: the run has failed


def run(binary: str, scenario: str, rule: str, seed: int) -> tuple[str, Run]:
    """Returns the hash of the trace, and the figures."""
    settings = [word for each in rule.split() for word in ("--set", each)]
    done = subprocess.run([binary, *SCENARIOS[scenario].split(), *settings, "--seed", str(seed), "--json"], capture_output=True, check=False)
    if done.returncode != 0:
        return "", None
    report = json.loads(done.stdout)
    figures = {"last": report["max_s"], "last healthy": report["healthy"]["max_s"], "median": report["fetches"]["p50_s"],
               "copies": report["seeder_copies"]}
    if scenario == "parts":
        figures["median whole"] = report["whole"]["p50_s"]
    if scenario == "hotfix":
        figures["late content"] = report["contents"][-1]["max_s"]
    return report["trace_hash"], figures


def changes(scenario: str, before: list[Run], after: list[Run]) -> list[tuple[float, str]]:
    pairs = [(old, new) for old, new in zip(before, after) if old and new]
    if len(pairs) < len(before):
        return [(math.inf, f"{scenario} fails")]

    found = []
    for figure in pairs[0][0]:
        mean = statistics.mean(old[figure] for old, _ in pairs)
        differences = [100 * (new[figure] - old[figure]) / mean for old, new in pairs]
        change, error = statistics.mean(differences), statistics.stdev(differences) / math.sqrt(len(pairs))
        found.append((math.copysign(max(abs(change) - 2 * error, 0), change), f"{scenario} {figure} {change:+.1f} % ± {error:.1f}"))
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rules", nargs="*", default=RULES, help="each has the values of --set that turn it off")
    parser.add_argument("--binary", default="build/release/bin/p2p-sim")
    parser.add_argument("--seeds", type=int, default=8)
    options = parser.parse_args()

    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        def runs(scenario: str, rule: str, seeds: range) -> list[tuple[str, Run]]:
            return list(pool.map(lambda seed: run(options.binary, scenario, rule, seed), seeds))

        defaults = {scenario: runs(scenario, "", range(options.seeds)) for scenario in SCENARIOS}
        for rule in options.rules:
            found = []
            for scenario, before in defaults.items():
                after = runs(scenario, rule, range(2))
                if after != before[:2]:
                    after += runs(scenario, rule, range(2, options.seeds))
                    found += changes(scenario, [figures for _, figures in before], [figures for _, figures in after])
            worse = [text for size, text in sorted(found, reverse=True)[:1] if size > 0] or ["nothing beyond the noise"]
            better = [text for size, text in sorted(found)[:1] if size < 0] or ["nothing"]
            print(f"{rule}: worse: {worse[0]}; better: {better[0]}" if found else f"{rule}: unused here", flush=True)


if __name__ == "__main__":
    main()
