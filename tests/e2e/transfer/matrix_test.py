"""Every source with every output. Each cell of matrix_cells.py compares the result and counts the bytes on the wire.

A test is named after its cell: python3 -m unittest tests.e2e.transfer.matrix_test -k link_mount_agent_key
"""

import itertools
import json
import os
import re
import signal
import time
import unittest

from tests.e2e.downloads.web_origin_test import LARGE, Origin
from tests.e2e.transfer.matrix_cells import TABLE
from tests.kit.harness import OK, UNREACHABLE
from tests.kit.hosts import (CHUNK, COPIES_WITH_READERS, IN_FLIGHT, MIB, SAMPLE_STEP, Host, Hosts, digest, http_get, needs_fuse, samples,
                             wait_mounted, wait_release)
from tests.kit.ports import free_port
from tests.kit.waiting import wait_until

SIGNALS = {"term": signal.SIGTERM, "kill": signal.SIGKILL}
SELECTED = {"": ("a.bin", "b.bin", "deep/c.bin"), "only": ("b.bin",), "except": ("a.bin", "deep/c.bin")}
EXTRA_FLAGS = {"ondemand": ("--on-demand",), "pin": ("--pin",), "json": ("--json",), "target": ("-o", "elsewhere")}
ZONE = "rack-17"
LIMITED_SECONDS = 1.0  # the rate limit is chosen so that the transfer takes this long


class Output(Hosts):
    """Runs the cells of the output that a subclass is named after. A subclass provides launch() and check()."""

    outlives_agent = False  # whether the output completes after a restart of the agent without a second command

    def __init_subclass__(cls):
        super().__init_subclass__()
        for cell in TABLE:
            if cell.output == cls.__name__.lower():
                setattr(cls, f"test_{cell.name}", lambda self, cell=cell: self.run_cell(cell))

    def run_cell(self, cell):
        self.cell = cell
        self.start_cluster(cell.key)
        self.make_data()
        self.make_host()
        command = self.begin()
        if cell.refusals:
            self.assert_refused(command, *cell.refusals)
            self.assertFalse(samples(self.target) & self.wanted, "a refused command wrote data")
            return
        if cell.interruption:
            command = self.interrupt(command)
        if cell.extra == "zone":
            wait_until(lambda: ZONE in self.zones_at_tracker(), "the tracker shows the zone", command)
            self.relay.release()
        self.check(command)
        if cell.extra in ("limit", "ownlimit"):  # a lower bound, which a slow machine cannot break
            self.assertGreater(time.monotonic() - self.relay.first_data_time, 0.6 * LIMITED_SECONDS, "the limit was ignored")
        self.check_wire()
        if cell.agent:
            self.assertTrue(self.has_all(), "the data is not in the agent's store")
            if cell.extra == "pin":
                self.assertEqual([entry["pinned"] for entry in self.host.listed().values()], [True])
            if cell.key and not cell.is_listed:  # an orderly exit takes longer than most cells, so only these wait for it
                self.assertEqual(self.host.agent.stop(), OK)

    def make_data(self):
        cell = self.cell
        # Large enough that ignoring an option exceeds the allowances of check_wire().
        size = MIB * (2 if cell.interruption else 1) * (2 if cell.older else 1)
        if cell.is_folder:
            self.content = self.random_folder("source/data", size if cell.part else size // 2)
            self.root, self.names = self.content, SELECTED[cell.part]
        else:
            self.content = self.random_file("source/data.bin", size + 1000)
            self.root, self.names = self.content.parent, (self.content.name,)
        self.files = [self.root / name for name in self.names]
        self.older = self.older_version(self.content) if cell.older else None
        self.wanted = samples(*self.files) - (samples(self.older) if cell.older else set())
        self.needed_bytes = sum(path.stat().st_size for path in self.files) // (2 if cell.older else 1)
        self.hold_at = self.needed_bytes * 3 // 4 if cell.interruption or cell.extra == "zone" else None

    def make_host(self):
        cell = self.cell
        self.host = Host(self, "host")
        self.target = self.host.folder / "got"
        limit = ("--down-limit", f"{int(self.needed_bytes / LIMITED_SECONDS)}B/s")
        self.own_limit = limit if cell.extra == "ownlimit" else ()
        self.settings = {"limit": limit, "zone": ("--zone", ZONE)}.get(cell.extra, ())
        self.part_flags = (f"--{cell.part}", "b.bin") if cell.part else ()
        self.flags = [*self.part_flags, *(("--from", self.older) if cell.older else ()), *EXTRA_FLAGS.get(cell.extra, ()), *self.own_limit]
        if cell.agent:
            self.host.start_agent(*self.network_flags, *self.settings)
        elif cell.lacks_agent:
            del self.host.env["P2P_LISTEN"]  # would be refused for another reason
            self.flags += self.key_flags
        else:
            self.flags += [*self.network_flags, *self.settings]

    def serve(self):
        """Sets `relay`, and `source` to the arguments that name the content."""
        cell = self.cell
        if cell.is_url:
            self.relay = self.serve_url(self.content, self.hold_at, etag=cell.source == "url")
            self.source = [self.relay.url, *(("--sha256", self.relay.sha256) if cell.source == "sha256" else ())]
        elif cell.source == "name":
            self.relay, *self.source = self.serve_name(self.content, self.hold_at)
        else:
            self.relay, link = self.serve_link(self.content, self.hold_at)
            self.source = [re.sub("/[st]=[^#]*", "", link)]  # only a process that knows the tracker finds the seeder
        if cell.is_listed:
            entry = {"name": self.content.name, "id": "0123456789ab"}
            if cell.agent:
                self.host.run("fetch", *self.source, "--store-only")
                entry = self.host.listed()[self.content.name]
            self.source = [entry["name"] if cell.source == "listname" else entry["id"][:12]]

    def begin(self):
        self.serve()
        return self.launch()

    def interrupt(self, command):
        """Signals the downloading process while the relay holds the stream. Returns the command that completes the output."""
        cell = self.cell
        wait_until(self.relay.is_holding, "the relay holds the stream", command)
        if cell.resumes:
            stored = self.hold_at - IN_FLIGHT - self.overhead()
            wait_until(lambda: self.host.bytes_on_disk(self.wanted) >= stored, "the received data is on disk", command)
        (self.host.agent or command).stop(SIGNALS[cell.interruption])
        continues = cell.agent and self.outlives_agent
        if not continues:
            self.check_interrupted(command.stop())
        self.relay.reset()
        if cell.agent:
            self.host.restart_agent()
        return command if continues else self.launch()

    def check_interrupted(self, exit_code):
        self.assertNotEqual(exit_code, OK)

    def zones_at_tracker(self):
        swarms = json.loads(http_get(self.tracker_http, "/api/swarms")[1])["swarms"]
        responses = [http_get(self.tracker_http, f"/api/swarms/{swarm['id']}") for swarm in swarms]
        return {peer["zone"] for status, body in responses if status == 200 for peer in json.loads(body)["members"]}

    def has_all(self):
        # One scan can miss files while the agent renames a finished download.
        return any(self.host.bytes_on_disk(self.wanted) == len(self.wanted) * SAMPLE_STEP for _ in range(2))

    def overhead(self):
        """Protocol bytes, and the chunks that selected files share with their neighbours."""
        return self.needed_bytes // 20 + (2 * CHUNK if self.cell.part else 0) + (CHUNK if self.cell.older else 0)

    def check_wire(self):
        cell = self.cell
        if cell.is_listed:  # the one copy that filled the store
            return self.assert_copies(self.relay, self.content)
        most = self.needed_bytes + self.overhead()
        if cell.interruption:
            most += IN_FLIGHT + self.overhead() if cell.resumes else self.hold_at + CHUNK
        if cell.extra == "ondemand":
            most = self.needed_bytes * COPIES_WITH_READERS
        print(f"{self.relay.sent / self.needed_bytes:.3f} of the needed bytes ", end="", flush=True)
        self.assertGreaterEqual(self.relay.sent, self.needed_bytes, "data bypassed the relay")
        self.assertLessEqual(self.relay.sent, most, f"{self.needed_bytes} bytes were needed")

    def fetch_with(self, *flags, **options):
        return self.host.start("fetch", *self.source, *flags, *self.flags, **options)

    def check_target(self):
        self.assert_files(self.content, self.target, self.names if self.cell.is_folder else None)

    def check_store(self):
        self.assertTrue(self.has_all(), "the data is not in the agent's store")
        self.host.run("fetch", *self.source, "-o", self.target, *self.part_flags)
        self.check_target()


class Path(Output):
    def launch(self):
        return self.fetch_with("-o", self.target)

    def check_interrupted(self, exit_code):
        super().check_interrupted(exit_code)
        self.assertFalse(self.target.exists())

    def check(self, command):
        self.assertEqual(command.wait(), OK, command.error_text())
        self.check_target()


class Stdout(Output):
    def launch(self):
        with open(self.target, "wb") as file:
            return self.fetch_with("-o", "-", stdout=file)

    def check_interrupted(self, exit_code):
        super().check_interrupted(exit_code)
        self.assertTrue(self.files[0].read_bytes().startswith(self.target.read_bytes()))

    def check(self, command):
        self.assertEqual(command.wait(), OK, command.error_text())
        self.assert_files(self.files[0], self.target)


class Store(Output):
    def launch(self):
        return self.fetch_with("--store-only")

    def check(self, command):
        self.assertEqual(command.wait(), OK, command.error_text())
        self.check_store()


class Detached(Output):
    outlives_agent = True

    def launch(self):
        command = self.fetch_with("--detach")
        command.wait()
        return command

    def check(self, command):
        self.assertEqual(command.wait(), OK, command.error_text())
        wait_until(self.has_all, "the agent has fetched the data", self.host.agent)
        self.check_store()


class Http(Output):
    """Reads while the agent fetches, wherever the request can be detached."""

    def launch(self):
        self.outlives_agent = not (self.cell.is_url or self.cell.older)
        command = self.fetch_with("--detach" if self.outlives_agent else "--store-only")
        if self.outlives_agent:
            command.wait()
        return command

    def check(self, command):
        self.assertEqual(command.wait(), OK, command.error_text())
        entry, = wait_until(lambda: [entry for entry in self.host.listed().values() if entry["bytes_verified"]], "the content is listed")
        if self.cell.is_url:  # anybody can compute the id of a URL, so it grants no access
            self.assertEqual(http_get(self.host.http, f"/content/{entry['id']}")[0], 404)
            return
        for name, path in zip(self.names, self.files):
            status, body = http_get(self.host.http, f"/content/{entry['id']}/{name}")
            self.assertEqual((status, digest(body)), (200, digest(path.read_bytes())), body[:200])
        wait_until(self.has_all, "the data is in the agent's store")


@needs_fuse
class Mount(Output):
    def launch(self):
        self.target = self.folder / "mounted"
        self.outlives_agent = not self.cell.is_url
        return self.host.start_mount(self.source[0], self.target, *self.source[1:], *self.flags)

    def interrupt(self, command):
        return super().interrupt(command if self.cell.is_url else wait_mounted(command))

    def check_interrupted(self, exit_code):
        if self.cell.is_url:  # unchecked bytes are never shown
            self.assertFalse((self.target / self.content.name).exists())
        elif self.cell.interruption == "term":
            self.assertEqual(exit_code, OK)

    def check(self, command):
        wait_mounted(command)
        if self.cell.extra != "ondemand":
            wait_until(self.has_all, "the data is fetched in the background", command)
        self.assert_files(self.root, self.target, self.names)
        self.assertEqual(command.stop(), OK, command.error_text())


class Follow(Output):
    outlives_agent = True

    def begin(self):
        if not self.cell.older:
            return super().begin()
        _, *self.source = self.serve_name(self.older)
        command = self.launch()
        wait_release(command, 1)
        self.stop_seeder()
        self.serve()
        return command

    def launch(self):
        flags = self.own_limit if self.cell.agent else (*self.key_flags, *self.settings)
        if not self.cell.agent and "--down-limit" in flags:  # deployed followers get their limits from the environment
            flags, self.host.env["P2P_DOWN_LIMIT"] = self.key_flags, self.settings[1]
        return self.host.follow(self.source[0], self.target, *flags)

    def check_interrupted(self, exit_code):
        if self.cell.older:
            self.assert_files(self.older, self.target / "current")
        else:
            self.assertFalse((self.target / "current").exists())

    def check(self, command):
        wait_release(command, 2 if self.cell.older else 1)
        self.assert_files(self.content, self.target / "current")
        self.assertEqual(command.stop(), OK, command.error_text())


class Options(Hosts):
    """The effect of each option of a request, on both engines, for a link and for a URL. Only an agent has the cluster key."""

    def run_option(self, effect, source, engine):
        self.start_cluster(key=True)
        self.host, self.is_url = Host(self, "host"), source == "url"
        self.flags = () if engine == "agent" else self.network_flags
        if engine == "agent":
            self.host.start_agent(*self.network_flags)
        self.content, self.got = self.random_file("source.bin", MIB), self.folder / "got"
        self.relay, link = (self.serve_url(self.content), None) if self.is_url else self.serve_link(self.content)
        self.source = (self.relay.url, "--sha256", self.relay.sha256) if self.is_url else (link,)
        self.rate = f"{int(MIB / LIMITED_SECONDS)}B/s"
        effect(self)

    def fetch(self, *flags, **options):
        return self.host.start("fetch", *self.source, *self.flags, *flags, **options)

    def assert_completes(self, command):
        self.assert_fetched(command, self.content, self.got)
        self.assertNotIn("without the agent", command.error_text())

    def limits_download(self, flag):
        self.assert_completes(self.fetch("-o", self.got, flag, self.rate))
        self.assertGreater(time.monotonic() - self.relay.first_data_time, 0.6 * LIMITED_SECONDS)

    def limits_upload(self, flag):
        """A pipe that nobody reads keeps the request open, while another host fetches from this one."""
        reading, writing = os.pipe()
        self.addCleanup(os.close, reading)
        holder = self.fetch("-o", "-", flag, self.rate, stdout=writing)
        os.close(writing)
        holder.wait_line(holder.err, lambda line: line.startswith("fetched"))
        self.relay.close()
        if not self.is_url:
            self.stop_seeder()
        other = Host(self, "other").run("fetch", *self.source, "-o", self.got, "--json", *self.network_flags)
        self.assert_files(self.content, self.got)
        self.assertGreater(other.json_lines()[-1]["seconds"], 0.6 * LIMITED_SECONDS)
        self.assertNotIn("without the agent", holder.error_text())

    def effect_down_limit(self):
        self.limits_download("--down-limit")

    def effect_peer_down_limit(self):
        self.limits_download("--peer-down-limit")

    def effect_up_limit(self):
        self.limits_upload("--up-limit")

    def effect_peer_up_limit(self):
        self.limits_upload("--peer-up-limit")

    def effect_stall_timeout(self):
        """The host's default is far longer for a link, and shorter for a URL."""
        if self.is_url:
            self.source = (f"http://127.0.0.1:{free_port()}/file",)
        else:
            self.stop_seeder()
        began = time.monotonic()
        command = self.fetch("-o", self.got, "--stall-timeout", "3s")
        self.assertEqual(command.wait(), UNREACHABLE, command.error_text())
        self.assertTrue(2.5 < time.monotonic() - began < 25, command.error_text())

    def effect_origin_connections(self):
        if self.is_url:
            origin = Origin(LARGE, lambda request: False, 6e6, 0)
            self.addCleanup(origin.close)
            self.content.write_bytes(origin.data)
            self.source = (origin.url,)
        command = self.fetch("-o", self.got, "--origin-connections", 2)
        self.assert_completes(command)
        self.assertNotIn("warning", command.error_text())
        if self.is_url:
            self.assertLessEqual(origin.peak, 3)  # the server may not have noticed a closed connection yet


for name, *choices in itertools.product([name for name in vars(Options) if name.startswith("effect_")], ("link", "url"), ("agent", "direct")):
    setattr(Options, "_".join(("test", name.removeprefix("effect_"), *choices)),
            lambda self, case=(getattr(Options, name), *choices): self.run_option(*case))


if __name__ == "__main__":
    unittest.main()
