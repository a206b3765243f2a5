"""The model of guarantee 7. It knows the operator's commands, and what each host's --then command has logged."""

from tests.chaos.verdict import ORDERS, check


class Orders:
    def __init__(self):
        self.builds = []  # that each order may have named, oldest first; a failed command may still have taken effect
        self.limits = {}  # --max-unavailable, by build
        self.position = {}  # by host: the oldest order that explains its build
        self.running, self.started = {}, {}  # by host: its build, and all that it has had
        self.allowed = None  # the newest order and its fallback, while a step knows both
        self.switching, self.healthy = set(), set()
        self.killed = set()  # since their last switch

    def give(self, *builds):
        self.builds.append(set(builds))

    def on_start(self, host, build):
        """All hosts roll back if a build with "bad" in its name fails on them."""
        before, self.running[host] = self.running.get(host), build
        self.started.setdefault(host, set()).add(build)
        if before == build:
            return
        check(not self.allowed or build in self.allowed, ORDERS, "a host moves to neither the ordered release nor its fallback",
              f"{host}: from {before} to {build}")
        rolls_back = before is not None and ("bad" in before or bool(self.allowed))
        first = 0 if rolls_back else self.position.get(host, 0)
        position = next((each for each in range(first, len(self.builds)) if build in self.builds[each]), None)
        self.position[host] = position or 0
        check(position is not None, ORDERS, "a host changes its release without a newer order", f"{host}: from {before} to {build}")
        self.killed.discard(host)
        was_healthy = host in self.healthy
        self.healthy.discard(host)
        if was_healthy and not rolls_back:
            self.switching.add((host, build))
            hosts = [each for each in self.switching if each[1] == build]
            check(len(hosts) <= self.limits.get(build, len(hosts)), ORDERS, "more hosts switch than --max-unavailable allows", hosts)

    def on_end(self, host, is_killed):
        if is_killed:
            self.killed.add(host)
        # A command may outlive its follower, which then has not seen the host healthy.
        self.healthy.discard(host) if host in self.killed else self.healthy.add(host)
        self.switching = {each for each in self.switching if each[0] != host}
