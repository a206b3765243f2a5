"""Runs one set-up and its steps in the current folder. Reads the job from stdin and writes the report to stdout, both as JSON."""

import faulthandler
import json
import os
import resource
import sys
import time
import traceback

from tests.chaos import plan, steps
from tests.chaos.invariants import INVARIANTS
from tests.chaos.verdict import DEADLINE, LIVENESS, TEST_ERROR, NotApplicable, Violation
from tests.chaos.world import World

STEP_WATCHDOG = 6 * DEADLINE


class Scenario:
    def __init__(self, job):
        self.job = job
        self.world = World(job, plan.parse(job["setup"])[1])
        self.done, self.seconds, self.violations = [], [], []

    def lines(self):
        if "replay" in self.job:
            yield from self.job["replay"]
            return
        yield from steps.OPENING
        stream = (line for line in plan.draw_steps(self.job["seed"]) if not any(text in line for text in self.job["without"]))
        while len(self.done) < self.job["count"]:
            yield next(stream)
        yield from steps.closing(self.world)

    def execute(self, line):
        name, arguments = plan.parse(line)
        self.world.step = name
        if "host" in arguments:
            arguments["host"] = self.world.hosts[arguments["host"]]
        faulthandler.dump_traceback_later(STEP_WATCHDOG, exit=True)
        started, applicable = time.monotonic(), True
        try:
            plan.STEPS[name].function(self.world, **arguments)
        except NotApplicable:
            applicable = False
        finally:
            if applicable:
                self.done.append(line)
                self.seconds.append(time.monotonic() - started)
                self.world.processes.trace(f"^ step {len(self.done)}: {line}\n")
                self.world.model.note_step()
                for invariant in INVARIANTS:  # also after a failed step: a crashed daemon is the better explanation
                    invariant(self.world)

    def guarded(self, function, *arguments):
        """Records a failure. Returns whether the scenario continues."""
        try:
            function(*arguments)
            return True
        except Violation as violation:
            kind, rule, detail = violation.kind, violation.rule, violation.detail
        except Exception as error:
            kind, rule, detail = TEST_ERROR, type(error).__name__, traceback.format_exc()
        repeated = any(rule == earlier["rule"] for earlier in self.violations)
        if not repeated:
            self.violations.append({"kind": kind, "rule": rule, "detail": detail, "steps": list(self.done), "logs": self.world.logs()})
        return self.job["keep_going"] and kind != TEST_ERROR and not (kind == LIVENESS and repeated)  # each may cost a DEADLINE

    def run(self):
        self.guarded(self.world.start)
        if not self.violations:
            for line in self.lines():
                if not self.guarded(self.execute, line):
                    break
        return {"setup": plan.format_line("setup", self.world.setup), "steps": self.done, "seconds": self.seconds,
                "required": self.world.model.required, "violations": self.violations}


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    os.umask(0o022)
    json.dump(Scenario(json.load(sys.stdin)).run(), sys.stdout)
