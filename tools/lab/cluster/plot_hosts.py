#!/usr/bin/env python3
"""Plots the time of the last host against the number of hosts, as docs/hosts.svg has it.

    for n in 2 4 8 16; do tools/lab/cluster/busy.py one --hosts $n --mib 16 --mbit 100 --libtorrent --http --json; done |
      tools/lab/cluster/plot_hosts.py >docs/hosts.svg
"""

import json
import math
import re
import sys

SERIES = {"http": ("plain HTTP", "#666"), "libtorrent": ("libtorrent", "#d95f02"), "this": ("p2p", "#1764ab")}
LEFT, TOP, WIDTH, HEIGHT, TICK_S = 45, 35, 420, 260, 5


def text(x: float, y: float, words: object, anchor: str = "middle", colour: str = "#222") -> None:
    print(f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{colour}">{words}</text>')


def main() -> None:
    times = {(row["contender"], int(re.findall(r"hosts (\d+)", row["load"])[0])): row["last_s"] for row in map(json.loads, sys.stdin)}
    counts = sorted({hosts for _, hosts in times})
    top_s = math.ceil(max(times.values()) / TICK_S) * TICK_S

    def place(hosts: int, seconds: float) -> tuple[int, int]:
        return round(LEFT + WIDTH * hosts / counts[-1]), round(TOP + HEIGHT * (1 - seconds / top_s))

    print('<svg xmlns="http://www.w3.org/2000/svg" width="600" height="340" font-family="sans-serif" font-size="13">')
    print('<rect width="100%" height="100%" fill="#fff"/>')
    text(LEFT, TOP - 15, "seconds until the last host is done", "start")
    text(LEFT + WIDTH / 2, TOP + HEIGHT + 36, "hosts")
    for seconds in range(0, top_s + 1, TICK_S):
        x, y = place(0, seconds)
        print(f'<path d="M{x} {y}h{WIDTH}" stroke="#ddd"/>')
        text(x - 8, y + 4, seconds, "end")
    for hosts in counts:
        text(place(hosts, 0)[0], TOP + HEIGHT + 18, hosts)
    for name, (label, colour) in SERIES.items():
        points = [place(hosts, times[name, hosts]) for hosts in counts]
        line = " ".join(f"{x},{y}" for x, y in points)
        print(f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>')
        text(points[-1][0] + 8, points[-1][1] + 4, f"{label}, {times[name, counts[-1]]:.1f} s", "start", colour)
    print("</svg>")


if __name__ == "__main__":
    main()
