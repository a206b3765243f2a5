"""The tracker's page, in a real browser, while a real swarm runs."""

import json
import os
import pathlib
import signal
import time
import unittest
import urllib.request

from tests.e2e.replicas.replicas_images_test import Registry
from tests.e2e.support import browser
from tests.kit.harness import OK, EndToEnd, Proxy
from tests.kit.ports import free_port
from tests.kit.saved_images import docker_files, layer, tar
from tests.kit.waiting import DEADLINE, wait_until

# Where pictures of the page go, for a person to look at; none by default.
SHOTS = os.environ.get("P2P_PAGE_SHOTS")

TRICKLE = 50_000  # bytes per second

PAINTED = """
const canvas = document.getElementById('picture');
const pixels = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data;
const probe = document.createElement('canvas').getContext('2d');
const colour = (name) => {
  probe.fillStyle = getComputedStyle(document.documentElement).getPropertyValue(name);
  probe.fillRect(0, 0, 1, 1);
  return probe.getImageData(0, 0, 1, 1).data;
};
const full = colour('--full');
let painted = 0;
for (let i = 0; i < pixels.length; i += 4)
  painted += pixels[i] === full[0] && pixels[i + 1] === full[1] && pixels[i + 2] === full[2];
return painted;
"""

# A tracker of 5,000 swarms, and one of 1,000 peers of which 200 are shown.
CROWD = """
const id = (number) => number.toString(16).padStart(64, '0');
const summary = (number) => ({
  id: id(number), name: number % 3 ? `a rather long name of dataset number ${number}.tar.zst` : '', bytes: 5e9 * (number + 1),
  chunks: 1200, peers: 1000, complete: 200, seeders: 3, fetchers: 997, finished: 197, fetching: 800, reporting: 200,
  completion: (number % 100) / 100, down: 3e9, up: 3e9, limit: number % 2 ? 4e9 : null,
  curve: Array.from({ length: 30 }, (_, i) => [i, i / 30 * (number % 100) / 100])
});
const member = (number) => ({
  id: number.toString(16).padStart(8, '0'), endpoint: `10.20.${number >> 8}.${number & 255}:40001`, zone: `rack-${number % 9}`,
  complete: number < 20, seeds: number < 3, percent: number < 20 ? 100 : number % 90 + 5, reports: true, down: 3e6, up: 2e6,
  behind: number % 37 === 30, slow: number % 41 === 30,
  columns: Array.from({ length: 64 }, (_, i) => number < 20 ? 'ff' : i * 90 < 64 * (number % 90) ? 'ff' : '40').join('')
});
window.fetch = async (path) => ({ ok: true, status: 200, json: async () => path === 'api/swarms'
  ? { swarm_count: 5000, peers: 1e6, complete: 5e5, swarms: Array.from({ length: 200 }, (_, i) => summary(i)) }
  : { ...summary(64), members: Array.from({ length: 200 }, (_, i) => member(i)) } });
"""

# Replaces the API by the responses of a map from path to JSON.
CANNED = "window.fetch = async (path) => ({{ ok: true, status: 200, json: async () => ({})[path] }});"
CELLS = "return [...document.querySelectorAll(`#${arguments[0]} tbody tr`)].map((row) => [...row.children].map((cell) => cell.innerText))"
MARKUP = "<img src=x onerror=alert(1)>"


def host(name, address, **fields):
    return {"name": name, "address": address, "zone": "rack-1", "version": "0.3.0", "state": "up", "last_seen_seconds": 0,
            "free_bytes": 80 << 30, "space_bytes": 20 << 30, "used_bytes": 3 << 30, "replicas": 12, "problem": "", **fields}


class PageTest(EndToEnd):
    def setUp(self):
        super().setUp()
        if why := browser.missing():
            self.skipTest(why)
        self.browser = browser.Browser()
        self.addCleanup(self.browser.close)
        self.key = self.folder / "cluster.key"
        self.assertEqual(self.run_p2p("keygen", "-o", self.key).wait(), OK)

    def tracker_with_page(self, *arguments):
        self.port = free_port()
        _, address = self.tracker("--http", f"127.0.0.1:{self.port}", *arguments)
        return address

    def open(self, path=""):
        self.browser.open(f"http://127.0.0.1:{self.port}/{path}")

    def api(self, path):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/api/{path}", timeout=DEADLINE) as answer:
            return json.loads(answer.read())

    def shot(self, name):
        if SHOTS:
            pathlib.Path(SHOTS).mkdir(parents=True, exist_ok=True)
            self.browser.screenshot(pathlib.Path(SHOTS, name + ".png"))

    def assert_no_trouble(self):
        """No error in the console, and nothing asked of anybody else."""
        # That the test reads the canvas is no trouble.
        self.assertEqual([entry for entry in self.browser.logs("browser")
                          if entry["level"] in ("SEVERE", "WARNING") and entry["source"] != "rendering"], [])
        own = f"http://127.0.0.1:{self.port}/"
        self.assertEqual([url for url in self.browser.requested()
                          if url.startswith(("http", "ws")) and not url.startswith(own)], [])

    def assert_fits(self, width):
        self.assertLessEqual(self.browser.run("return document.documentElement.scrollWidth"), width)

    def slow_swarm(self, fetchers, megabytes=24):
        """A seeder behind self.proxy, and so many fetchers of its content. They need minutes until the test raises the rate."""
        address = self.tracker_with_page("--cluster-key", self.key)
        source = self.random_file("ubuntu-24.04-server.iso", megabytes << 20)
        self.proxy = Proxy(bytes_per_second=TRICKLE)
        seeder, link = self.seed_behind(self.proxy, source, "--tracker", address,
                                        "--cluster-key", self.key, "--chunk-size", "64KiB")
        return source, link, [self.fetch(link, self.folder / f"copy{i}", "--cluster-key", self.key, "--zone",
                                         f"rack-{i % 2}") for i in range(fetchers)]

    def test_a_swarm_is_seen_to_fill(self):
        source, link, fetches = self.slow_swarm(3)
        self.browser.set_size(1280, 900)
        self.open()
        self.browser.wait_until("return document.querySelectorAll('#swarms tbody tr').length === 1")
        self.browser.wait_until("return document.body.innerText.includes('ubuntu-24.04-server.iso')")
        self.browser.wait_until("return /\\d [kM]B\\/s/.test(document.querySelector('#swarms tbody').innerText)")
        self.shot("list-desktop")
        self.browser.run("document.querySelector('#swarms tbody a').click()")
        self.browser.wait_until("return document.querySelectorAll('#members tbody tr').length === 4")
        self.browser.wait_until("return document.getElementById('facts').innerText.includes('24.0 MiB')")
        before = self.browser.run(PAINTED)
        self.proxy.bytes_per_second = 1_200_000
        self.browser.wait_until("return parseInt(document.querySelector('#facts dd').innerText) >= 40")
        self.proxy.bytes_per_second = TRICKLE
        self.shot("swarm-desktop-mid")
        self.assertIn("seeding", self.browser.text())
        self.browser.set_scheme("dark")
        self.shot("swarm-dark-mid")
        dark = self.browser.run("return getComputedStyle(document.body).backgroundColor")
        self.browser.set_scheme("light")
        self.assertNotEqual(dark, self.browser.run("return getComputedStyle(document.body).backgroundColor"))
        self.browser.wait_until(f"return (() => {{{PAINTED}}})() > {before}")
        self.browser.set_size(360, 740, phone=True)
        self.assert_fits(360)
        self.shot("swarm-phone-mid")
        self.browser.set_size(1280, 900)
        self.proxy.bytes_per_second = 100_000_000
        for i, fetch in enumerate(fetches):
            self.assert_fetched(fetch, source, self.folder / f"copy{i}")
        self.browser.wait_until("return document.querySelector('#facts dd').innerText === '100 %'")
        self.shot("swarm-desktop-end")
        self.assert_no_trouble()

    def test_without_swarms_it_says_so(self):
        self.tracker_with_page()
        self.open()
        self.browser.wait_until("return document.body.innerText.includes('No active swarms')")
        self.browser.set_size(360, 740, phone=True)
        self.assert_fits(360)
        self.shot("empty-phone")
        self.assert_no_trouble()

    def test_a_content_with_too_few_copies_is_listed(self):
        flags = ("--tracker", self.tracker_with_page("--cluster-key", self.key), "--cluster-key", self.key)
        agents = [self.start("agent", "--store", f"store{i}", "--socket", f"agent{i}.sock", "--listen", "127.0.0.1:0", *flags,
                             "--replica-space", "1MiB") for i in range(2)]
        for agent in agents:
            agent.wait_line(agent.err, lambda line: "an agent with" in line)
        seeder = self.run_p2p("seed", self.random_file("<b>app", 1000), "--copies", 2, "--no-agent", *flags)
        self.assertEqual(seeder.wait(), OK, seeder.error_text())
        self.open()
        self.browser.wait_until("return document.body.innerText.includes('1 content, none with too few copies')")
        agents[0].stop()
        self.browser.wait_until("return /<b>app[^]*operator[^]*1 of 2[^]*is down/.test(document.getElementById('short').innerText)")
        self.shot("replicas")
        self.browser.set_size(360, 740, phone=True)
        self.assert_fits(360)
        self.assert_no_trouble()

    def test_an_agent_is_listed_and_names_its_peer(self):
        flags = ("--tracker", self.tracker_with_page("--cluster-key", self.key), "--cluster-key", self.key)
        address = f"127.0.0.1:{free_port()}"
        agent = self.start("agent", "--store", "store", "--socket", "agent.sock", "--listen", address, *flags, "--replica-space", "1MiB",
                           "--zone", "rack-7")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        seeder = self.run_p2p("seed", self.random_file("app", 1000), "--copies", 1, "--no-agent", *flags)
        self.assertEqual(seeder.wait(), OK, seeder.error_text())
        name = self.api("replicas")["agents"][0]["name"]
        self.browser.set_size(1280, 900)
        self.open()
        row, = self.browser.wait_until(CELLS, "hosts")
        self.assertEqual(row[:4], [f"{name}\n{address}", "rack-7", self.run_p2p("--version").first_line().split()[1], "up"])
        self.assertRegex(" | ".join(row[4:8]), r"^(now|\d+ s ago) \| [\d.]+ .iB \| .*B of 1.00 MiB \| 1$")
        self.browser.wait_until("return document.querySelector('#swarms tbody a')")
        self.browser.run("document.querySelector('#swarms tbody a').click()")
        self.browser.wait_until("return document.getElementById('members').innerText.includes(arguments[0])", f"{name}\n{address}")
        self.browser.run("location.hash = ''")
        agent.stop(signal.SIGKILL)
        self.browser.wait_until("return document.querySelector('#hosts tbody tr').children[3].innerText === 'down'")
        self.assert_no_trouble()

    def test_a_cluster_with_images_has_a_row_for_each(self):
        flags = ("--tracker", self.tracker_with_page("--cluster-key", self.key), "--cluster-key", self.key)
        self.addCleanup((registry := Registry()).close)
        self.env["no_proxy"] = "127.0.0.1"
        images = [f"team/app{i}" for i in range(8)]
        for image in images:
            registry.push_image(image, [os.urandom(1000) for _ in range(2)])
        for i in range(4):
            agent = self.start("agent", "--store", f"store{i}", "--socket", f"agent{i}.sock", "--listen", "127.0.0.1:0", *flags, "--min-free", 0,
                               "--zone", f"rack-{i % 2}", "--images", f"127.0.0.1:{free_port()}", "--registry", f"r.test={registry.url}")
            agent.wait_line(agent.err, lambda line: "an agent with" in line)
            for image in images[2 * i:2 * i + 3]:
                self.assertEqual(self.run_p2p("images", "fetch", f"r.test/{image}:v1", "--agent", f"agent{i}.sock").wait(), OK)
        _, link = self.seed_behind(Proxy(bytes_per_second=TRICKLE), self.random_file("model.bin", 24 << 20), *flags, "--chunk-size", "64KiB")
        self.fetch(link, self.folder / "copy", "--cluster-key", self.key)

        def titles():
            return [row[0].split()[0] for row in self.browser.run(CELLS, "swarms")]

        self.browser.set_size(1280, 900)
        self.open()
        self.browser.wait_until("return document.body.innerText.split('in 6 blobs').length === 9")
        self.shot("images-desktop")
        self.assertEqual(titles(), ["model.bin", *(f"r.test/{image}:v1" for image in images)])
        self.assertRegex(self.browser.text(), r"(?s)4 hosts; 1 transfer.*8 idle swarms without a known name")
        self.browser.run("document.querySelector('#folded button').click()")
        self.assertEqual(titles().count("swarm"), 8)
        for text, contents, hosts in (("APP3 team", ["r.test/team/app3:v1"], 0), ("rack-1", [], 2)):
            self.browser.run("filter.value = arguments[0]; filter.dispatchEvent(new Event('input'))", text)
            self.assertEqual((titles(), len(self.browser.run(CELLS, "hosts"))), (contents, hosts))
        self.assert_no_trouble()

    def test_imports_stand_under_their_tags_and_earlier_digests_are_folded(self):
        flags = ("--tracker", self.tracker_with_page("--cluster-key", self.key), "--cluster-key", self.key)
        agent = self.start("agent", "--store", "store", "--socket", "a", "--listen", "127.0.0.1:0", *flags, "--min-free=0", "--replica-space=9MiB")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        app, digests = "p2p.invalid/app", []
        for tag in ("main", "main", "main", "next"):
            (self.folder / "app.tar").write_bytes(tar(docker_files([layer()])))
            digests.append(self.run_p2p("images", "import", "app.tar", "--as", f"{app}:{tag}", "--copies=1", "--agent", "a").first_line())

        self.open()
        self.browser.wait_until("return document.body.innerText.includes('2 earlier digests')")
        self.shot("imports-desktop")
        for text, titles in ((app, [f"{app}:next", f"{app}:main", app]), ("main", [f"{app}:main"]), (digests[3], [f"{app}:next"]),
                             (digests[0][7:19], [f"{app}@{digests[0]}"])):
            self.browser.run("filter.value = arguments[0]; filter.dispatchEvent(new Event('input'))", text)
            self.assertEqual([row[0].split()[0] for row in self.browser.run(CELLS, "swarms")], titles)
        self.assert_no_trouble()

    def test_transfers_come_first_and_earlier_versions_are_folded(self):
        def rows():
            return [row[0] for row in self.browser.run(CELLS, "swarms")]

        flags = ("--tracker", self.tracker_with_page("--cluster-key", self.key), "--cluster-key", self.key)
        agent = self.start("agent", "--store", "store", "--socket", "a", "--listen", "127.0.0.1:0", *flags, "--min-free=0")
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        links = []
        for night in range(3):
            links.append(self.run_p2p("seed", self.random_file(f"{night}/build", 8 << 20), "--agent", "a").first_line())
            seeded = int(time.time())
            wait_until(lambda: int(time.time()) > seeded, "the next version has another time")
        self.fetch(links[0], self.folder / "copy", "--cluster-key", self.key, "--down-limit", "20kB/s")

        self.open()
        self.browser.wait_until("return document.body.innerText.includes('1 earlier version.')")
        self.shot("versions-desktop")
        self.assertRegex(self.browser.text(), r"(?s)Contents.*1 fetching.*Hosts")
        running, newest = rows()
        self.browser.run("document.querySelector('#versions button').click()")
        self.assertEqual(rows()[:2], [running, newest])
        self.assertTrue(running < rows()[2] < newest, rows())
        self.assertRegex(newest, r"8.00 MiB, \d{4}-\d\d-\d\d \d\d:\d\d:\d\d")
        self.assert_no_trouble()

    def open_canned(self, agents, short=(), endpoints=()):
        """Opens the list, or with `endpoints` a swarm of these peers."""
        swarm = {"id": 64 * "0", "name": "app", "bytes": 0, "chunks": 0, "peers": len(endpoints), "seeders": 0, "fetchers": 0, "finished": 0,
                 "completion": None, "curve": [],
                 "members": [{"id": each, "endpoint": each, "complete": True, "percent": 100, "columns": ""} for each in endpoints]}
        self.tracker_with_page()
        self.browser.run_first(CANNED.format(json.dumps({
            "api/swarms": {"swarm_count": 0, "peers": 0, "complete": 0, "swarms": []}, "api/names": {}, f"api/swarms/{swarm['id']}": swarm,
            "api/replicas": {"requests": len(short), "short_count": len(short), "short": short, "used_bytes": 0, "space_bytes": 0,
                             "hosts": len(agents), "agents": agents[:2000], "agent_count": len(agents)}})))
        self.browser.set_size(1280, 900)
        self.open(f"#{swarm['id']}" if endpoints else "")

    def test_hosts_and_owners_are_shown_as_text_and_fit(self):
        request = {"id": 64 * "a", "name": "app", "bytes": 5, "complete": 1, "wanted": 2, "state": "pending", "reason": "web-1 is down"}
        owners = ["operator", f"name {MARKUP} (1a2b3c4d), release 3"]
        self.open_canned([host(MARKUP, "10.0.0.1:7947", zone=MARKUP, version=MARKUP, problem=MARKUP + 60 * "x"),
                          host("old", "[fd00::2]:7947", zone="", version="", state="down", last_seen_seconds=3 * 86400, free_bytes=None,
                               space_bytes=0, used_bytes=0, replicas=0),
                          *(host(f"web-{i}", f"10.1.{i >> 8}.{i & 255}:7947") for i in range(2998))],
                         short=[{**request, "owner": owner} for owner in owners])
        rows = self.browser.wait_until(CELLS, "hosts")
        self.assertEqual(rows[:2], [
            [f"{MARKUP}\n10.0.0.1:7947", MARKUP, MARKUP, "up", "now", "80.0 GiB", "3.00 GiB of 20.0 GiB", "12", MARKUP + 60 * "x"],
            ["old\n[fd00::2]:7947", "\u2013", "\u2013", "down", "3 days ago", "\u2013", "\u2013", "0", ""]])
        self.assertIn(f"3,000 agents. The table has {len(rows)} of them", self.browser.text())
        self.assertEqual([row[1] for row in self.browser.run(CELLS, "short")], owners)
        self.assertEqual(self.browser.run("return document.images.length"), 0)
        self.shot("hosts-desktop")
        for width in (700, 360):
            self.browser.set_size(width, 740, phone=True)
            self.assert_fits(width)
        self.shot("hosts-phone")
        self.assert_no_trouble()

    def test_a_peer_is_named_only_if_its_address_is_that_of_one_live_host(self):
        expected = {"10.0.0.1:7947": MARKUP, "10.0.0.1:40001": MARKUP, "10.0.0.1": MARKUP, "[fd00::2]:40001": "six", "fd00::2": "six",
                    "10.0.0.3:7948": "nat-2", "10.0.0.3:40001": "", "10.0.0.4:7947": "new", "10.0.0.5:7947": "", "10.0.0.10:7947": ""}
        self.open_canned([host(MARKUP, "10.0.0.1:7947"), host("six", "[fd00::2]:7947"),
                          *(host(f"nat-{i}", f"10.0.0.3:{7946 + i}") for i in (1, 2, 3)),
                          host("new", "10.0.0.4:7947"), host("old", "10.0.0.4:7947", state="down"),
                          host("gone", "10.0.0.5:7947", state="retired")], endpoints=list(expected))
        self.assertEqual([row[0] for row in self.browser.wait_until(CELLS, "members")],
                         [f"{name}\n{endpoint}".strip() for endpoint, name in expected.items()])
        self.shot("named-peers")
        self.assert_no_trouble()

    def test_many_swarms_fit_and_one_that_is_gone_is_said_to_be(self):
        address = self.tracker_with_page()
        for i in range(5):
            self.seed(self.random_file(f"content-{i}", 1000), "--tracker", address)
        self.open()
        self.browser.wait_until("return document.querySelectorAll('#swarms tbody tr').length === 5")
        self.browser.set_size(360, 740, phone=True)
        self.assert_fits(360)
        self.shot("list-phone")
        self.assert_no_trouble()
        self.open("#" + 64 * "0")
        self.browser.wait_until("return document.body.innerText.includes('This swarm has no peers')")

    def test_a_crowd_fits_and_is_drawn_at_once(self):
        self.tracker_with_page()
        self.browser.run_first(CROWD)
        self.browser.set_size(1280, 900)
        self.open()
        self.browser.wait_until("return document.querySelectorAll('#swarms tbody tr').length === 200")
        self.shot("crowd-list-desktop")
        self.assertLess(self.browser.count_layouts("draw()"), 20)  # not once for each row
        self.browser.wait_until_drawn("#swarms tbody tr:last-child canvas")
        self.browser.set_size(360, 740, phone=True)
        self.assert_fits(360)
        self.browser.set_size(1280, 900)
        self.browser.run("document.querySelector('#swarms tbody a').click()")
        self.browser.wait_until("return document.querySelectorAll('#members tbody tr').length === 200")
        self.assertIn("800 more peers are not shown", self.browser.text())
        self.assertIn("behind", self.browser.text())
        self.shot("crowd-swarm-desktop")
        self.assertLess(self.browser.count_layouts("draw()"), 20)
        self.browser.set_size(360, 740, phone=True)
        self.assert_fits(360)
        self.assert_no_trouble()

    def test_a_tracker_that_is_open_to_all_is_told_no_names(self):
        address = self.tracker_with_page()
        self.seed(self.random_file("secret-plans.pdf", 1000), "--tracker", address)
        self.open()
        self.browser.wait_until("return document.querySelector('#swarms small') && "
                                "document.querySelector('#swarms small').innerText === '1000 B'")
        self.assertNotIn("secret-plans", self.browser.text())
        self.assertNotIn("secret-plans", json.dumps(self.api("swarms")))

    def test_nothing_but_its_own_files_may_be_loaded(self):
        self.tracker_with_page()
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/", timeout=DEADLINE) as answer:
            policy = answer.headers["Content-Security-Policy"]
        self.assertIn("default-src 'none'", policy)
        self.assertNotIn("unsafe", policy)


if __name__ == "__main__":
    unittest.main()
