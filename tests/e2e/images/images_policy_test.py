"""`p2p images setup` never weakens a policy, and a second run undoes what a newer policy forbids."""

import json
import shutil
import unittest

from tests.e2e.images.images_setup_test import NAME, Setup, needs
from tests.kit.harness import FAILED, OK
from tests.kit.ports import reserved_address

MAIN = "etc/containers/registries.conf"
OURS = "etc/containers/registries.conf.d/001-p2p.conf"
REGISTRY = "eu.hub.corp.test:5000"
WILDCARD = '[[registry]]\nprefix = "*.corp.test"\n'


class Policy(Setup):
    def files(self):
        return {path: path.read_text() for path in self.root.rglob("*") if path.suffix in (".conf", ".toml", ".json")}

    def has_mirror(self):
        return any("127.0.0.1:7949" in text for text in self.files().values())

    def reset(self):
        shutil.rmtree(self.root)
        self.root.mkdir()


class PodmanPolicy(Policy):
    def test_no_entry_hides_a_policy(self):
        for path, text in ((MAIN, WILDCARD + "blocked = true\n"),
                           (MAIN, WILDCARD + "Blocked = true\n"),
                           (MAIN, WILDCARD + 'location = "approved.test"\n'),
                           (MAIN, WILDCARD + "mirror-by-digest-only = true\n"),
                           (MAIN, WILDCARD + '[[registry.mirror]]\nlocation = "approved.test"\n'),
                           (MAIN, '[[registry]]\nlocation = "eu.hub.corp.test"\nblocked = true\n'),
                           (MAIN, '[registries.block]\nregistries = ["*.corp.test"]\n'),
                           (MAIN, f'[registries.block]\nregistries = ["{REGISTRY}/"]\n'),
                           (MAIN, WILDCARD + f'blocked = true\n[[registry]]\nprefix = "alias.test"\nlocation = "{REGISTRY}"\n'),
                           (MAIN + ".d/z.conf", WILDCARD + "blocked = true\n"),
                           ("root/.config/containers/registries.conf.d/a.conf", WILDCARD + "blocked = true\n")):
            for was_set_up in (False, True):
                with self.subTest(text=text, was_set_up=was_set_up):
                    self.reset()
                    if was_set_up:
                        self.set_up("--podman", "--registry", REGISTRY)
                    policy = self.write(path, text)
                    said = self.set_up("--podman", "--registry", REGISTRY, code=FAILED)
                    self.assertRegex(said, f"do not use the mirror: .*{path}")
                    self.assertNotIn("all is set up", said)
                    self.assertEqual(self.files(), {policy: text})

    def test_only_a_skipped_registry_that_was_named_fails_the_command(self):
        self.write(MAIN, '[[registry]]\nlocation = "docker.io"\nblocked = true\n')
        named = ("--podman", "--registry", "docker.io,a.test")
        result = json.loads(self.set_up(*named, "--json", code=FAILED))
        self.assertEqual((result["ok"], len(result["runtimes"][0]["skipped"]), self.has_mirror()), (False, 1, True))
        self.assertIn("--best-effort", result["error"])
        for flags in ((*named, "--best-effort"), ("--podman",)):
            self.assertIn("docker.io do not use the mirror", self.set_up(*flags))

    def test_registries_outside_a_block_get_the_mirror(self):
        for registry in ("corp.test", "a.corp.testing", "allowed.corp.test"):
            self.reset()
            self.write(MAIN, WILDCARD + 'blocked = true\n[[registry]]\nlocation = "allowed.corp.test"\n')
            self.set_up("--podman", "--registry", registry)
            self.assertTrue(self.has_mirror(), registry)

    def test_a_block_in_the_generated_entry_stays(self):
        for flags in ((), ("--undo",)):
            self.reset()
            self.set_up("--podman", "--registry", REGISTRY)
            self.write(OURS, (self.root / OURS).read_text().replace("[[registry]]\n", "[[registry]]\nblocked = true\n"))
            self.set_up("--podman", "--registry", REGISTRY, *flags, code=OK if flags else FAILED)
            self.assertEqual((self.root / OURS).read_text(), f'[[registry]]\nblocked = true\nlocation = "{REGISTRY}"\n')

    @needs("docker-registry", "skopeo")
    def test_skopeo_is_still_blocked(self):
        mirror = self.start_registry(reserved_address())
        self.write(MAIN, '[[registry]]\nprefix = "*.0.0.1"\nblocked = true\n')
        self.set_up("--podman", "--mirror", mirror.address, "--registry", mirror.registry, code=FAILED)
        joined = self.folder / "joined.conf"
        joined.write_text("\n".join(self.files().values()))
        pulled = self.run_program("skopeo", "--registries-conf", joined, "inspect", f"docker://{mirror.registry}/{NAME}:v1")
        self.assertIn("is blocked", pulled.stderr)
        self.assertEqual(mirror.asked, [])


class HostsPolicy(Policy):
    def test_the_mirror_bypasses_no_server_or_capability(self):
        for runtime in ("containerd", "docker"):
            for folder in ("docker.io", "_default"):
                for text in ('server = "https://approved.test"\n', 'server = "https://docker.io/v2/approved"\n',
                             'capabilities = ["pull"]\n', 'capabilities = ["push"]\n'):
                    with self.subTest(runtime=runtime, folder=folder, text=text):
                        self.reset()
                        flags = (f"--{runtime}", "--registry", "docker.io")
                        hosts = self.write(f"etc/{runtime}/certs.d/{folder}/hosts.toml", "# ours\n")
                        self.set_up(*flags)
                        self.assertTrue(self.has_mirror())
                        hosts.write_text(text + hosts.read_text())
                        for _ in range(2):
                            self.assertIn(f"do not use the mirror: {hosts}", self.set_up(*flags, code=FAILED))
                            self.assertFalse(self.has_mirror())
                        self.assertEqual(hosts.read_text(), text + "# ours\n")

    def test_an_agent_that_uses_the_approved_server_is_set_up(self):
        self.write("etc/containerd/certs.d/_default/hosts.toml", 'server = "https://approved.test:443/v2/"\n')
        flags = ("--containerd", "--registry", "a.test=https://approved.test")
        self.set_up(*flags, "--registry", "b.test", code=FAILED)
        self.assertFalse(self.has_mirror())
        self.set_up(*flags)
        self.assertTrue(self.has_mirror())

    def test_a_cache_that_the_agent_does_not_use_is_reported(self):
        for host, registry, is_bypassed in (("cache.test", "a.test", True), ("cache.test", "a.test=https://a.test", True),
                                            ("cache.test/v2", "a.test=https://cache.test", False), ("a.test", "a.test", False)):
            with self.subTest(host=host, registry=registry):
                self.reset()
                self.write("etc/containerd/certs.d/a.test/hosts.toml", f'[host."https://{host}"]\n')
                for _ in range(2):
                    self.assertEqual("tags from the cache" in self.set_up("--containerd", "--registry", registry), is_bypassed)
                    self.assertTrue(self.has_mirror())

    def test_a_cache_in_a_list_of_mirrors_gets_a_warning(self):
        endpoints = 'version = 2\n[plugins."io.containerd.grpc.v1.cri".registry.mirrors."docker.io"]\nendpoint = ["https://cache.test"]\n'
        for runtime, path, text in (("--docker", "etc/docker/daemon.json", '{"registry-mirrors": ["https://cache.test"]}'),
                                    ("--podman", MAIN, '[[registry]]\nlocation = "docker.io"\n[[registry.mirror]]\nlocation = "cache.test"\n'),
                                    ("--containerd", "etc/containerd/config.toml", endpoints)):
            with self.subTest(runtime):
                self.write(path, text)
                for _ in range(2):
                    self.assertIn("pulls bypass the cache", self.set_up(runtime))
                self.assertNotIn("bypass", self.set_up(runtime, "--registry", "docker.io=https://cache.test"))

    def test_config_path_neither_hides_a_restriction_nor_enables_a_tls_exception(self):
        for runtime, text in (("docker", 'server = "https://approved.test"\n'), ("containerd", "skip_verify = true\n"),
                              ("containerd", '[host."http://cache.test"]\n')):
            with self.subTest(text=text):
                self.reset()
                hosts = self.write(f"etc/{runtime}/certs.d/a.test/hosts.toml", text)
                self.assertIn("until you set config_path", self.set_up("--containerd", "--registry", "a.test", code=FAILED))
                self.assertEqual(list(self.files()), [hosts])

    def test_dockers_other_mirrors_stay_in_effect(self):
        self.write("etc/docker/certs.d/docker.io/ca.crt", "x")
        config = self.write("etc/docker/daemon.json", '{"registry-mirrors": ["https://approved.test"]}')
        self.set_up("--docker", "--registry", "docker.io")
        self.assertEqual(self.files(), {config: '{"registry-mirrors": ["http://127.0.0.1:7949", "https://approved.test"]}'})

    def start_agent(self, *flags):
        self.env.pop("P2P_NO_AGENT", None)
        self.env["P2P_AGENT"] = str(self.folder / "agent.sock")
        agent = self.start("agent", "--store", self.folder / "store", "--socket", self.env["P2P_AGENT"], "--listen", reserved_address(),
                           "--tracker", reserved_address(), "--cluster-key", self.cluster_key(), *flags)
        agent.wait_line(agent.err, lambda line: "an agent with" in line)
        return agent

    def cluster_key(self):
        if not (key := self.folder / "key").exists():
            self.assertEqual(self.run_p2p("keygen", "-o", key).wait(), OK)
        return key

    def test_only_a_host_with_replicas_makes_docker_request_referrers_from_the_mirror(self):
        """With that capability, Docker cannot pull from a registry without the referrers API while the agent is down."""
        self.write("usr/bin/dockerd", "\x7fELFFetchReferrers")
        hosts = self.root / "etc/docker/certs.d/a.test/hosts.toml"

        def is_offered():
            self.set_up("--docker", "--registry", "a.test")
            return "referrers" in hosts.read_text()

        self.assertFalse(is_offered())
        for flags in ((), ("--replica-space", "1MiB")):
            agent = self.start_agent(*flags)
            self.assertEqual(is_offered(), bool(flags))
            agent.stop()
        self.assertTrue(is_offered())

        self.set_up("--docker", "--undo")
        self.assertFalse(is_offered())
        hosts.write_text(hosts.read_text().replace('"resolve"]', '"resolve", "referrers"]'))
        self.assertTrue(is_offered())

    def test_docker_may_request_referrers_unless_it_would_reject_the_file(self):
        self.start_agent("--replica-space", "1MiB")
        old, unknown = "\x7fELF" + "x" * (2**20 - 5), "#!/bin/sh\n"
        new = old + "FetchReferrers"  # across two blocks
        for text in (None, "# ours\n", '[host."https://cache.test"]\n'):
            self.reset()
            hosts = self.root / "etc/docker/certs.d/a.test/hosts.toml"
            if text:
                self.write(hosts.relative_to(self.root), text)
            for program, is_offered in ((old, False), (new, True), (old, False), (unknown, not text), (new, True)):
                with self.subTest(text=text, program=program[-14:]):
                    self.write("usr/bin/dockerd", program)
                    said = self.set_up("--docker", "--registry", "a.test")
                    self.assertEqual("cannot tell the version" in said, program == unknown and not is_offered)
                    first = hosts.read_text()
                    self.assertEqual(first.count('["pull", "resolve", "referrers"]'), is_offered)
                    self.set_up("--docker", "--registry", "a.test")
                    self.assertEqual(hosts.read_text(), first)
            self.set_up("--docker", "--undo")
            self.assertEqual(self.files(), {hosts: text} if text else {})

    def test_a_mirror_on_another_host_gets_a_warning(self):
        process = self.run_p2p("images", "setup", "--root", self.root, "--docker", "--mirror", "192.0.2.1:7949", "--dry-run")
        self.assertIn("without TLS", process.error_text())


if __name__ == "__main__":
    unittest.main()
