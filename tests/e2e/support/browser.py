"""Headless Chromium by the WebDriver protocol, as far as the page's test needs it."""

import base64
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.request

from tests.kit.ports import free_port
from tests.kit.waiting import DEADLINE, LONG_DEADLINE

BROWSER = "chromium-headless-shell"  # starts with half the CPU time of the full browser
PAGE_DEADLINE = 4 * DEADLINE  # for a condition, which may need a transfer and several redraws
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--hide-scrollbars", "--disable-dev-shm-usage"]


def missing():
    """Why there is no browser; nothing where there is one."""
    for program in (BROWSER, "chromedriver"):
        if not shutil.which(program):
            return f"{program} is not installed (Debian: {BROWSER}, chromium-driver)"
    return None


class Browser:
    def __init__(self):
        self.profile = tempfile.mkdtemp(prefix="p2p-browser-")
        self.port = free_port()
        self.session = None
        # A group of its own: the browser's processes end with it, whatever becomes of the driver.
        self.driver = subprocess.Popen(["chromedriver", f"--port={self.port}"], stdin=subprocess.DEVNULL,
                                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True)
        try:
            self._wait_for_driver()
            options = {"binary": shutil.which(BROWSER), "args": [*FLAGS, f"--user-data-dir={self.profile}"]}
            made = self._call("POST", "/session", {"capabilities": {"alwaysMatch": {
                "browserName": "chrome-headless-shell", "goog:chromeOptions": options,
                "goog:loggingPrefs": {"browser": "ALL", "performance": "ALL"}}}})
        except BaseException:
            self.close()
            raise
        self.session = f"/session/{made['sessionId']}"

    def _wait_for_driver(self):
        end = time.monotonic() + LONG_DEADLINE
        while True:
            try:
                if self._call("GET", "/status")["ready"]:
                    return
            except OSError as error:
                if self.driver.poll() is not None or time.monotonic() > end:
                    raise AssertionError("chromedriver does not answer") from error
            time.sleep(0.05)  # asked again, not waited for

    def _call(self, method, path, body=None):
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", method=method,
                                         data=None if body is None else json.dumps(body).encode(),
                                         headers={"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=LONG_DEADLINE) as answer:
            return json.loads(answer.read())["value"]

    def _tell(self, name, **parameters):
        """A command of the DevTools protocol."""
        return self._call("POST", f"{self.session}/goog/cdp/execute", {"cmd": name, "params": parameters})

    def open(self, url):
        self._call("POST", f"{self.session}/url", {"url": url})

    def run_first(self, script):
        """In every page that is opened from now on, before its own scripts."""
        self._tell("Page.addScriptToEvaluateOnNewDocument", source=script)

    def run(self, script, *arguments):
        """What the script returns."""
        return self._call("POST", f"{self.session}/execute/sync", {"script": script, "args": list(arguments)})

    def wait_until(self, script, *arguments):
        """What the script returns, once that is true."""
        end = time.monotonic() + PAGE_DEADLINE
        while not (value := self.run(script, *arguments)):
            if time.monotonic() > end:
                raise AssertionError(f"never true: {script}; the page says: {self.text()}")
            time.sleep(0.05)  # asked again, not waited for
        return value

    def text(self):
        return self.run("return document.body.innerText")

    def set_size(self, width, height, phone=False):
        self._tell("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=2 if phone else 1,
                   mobile=phone)

    def set_scheme(self, scheme):
        self._tell("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path):
        size = self.run("return [document.documentElement.clientWidth, document.documentElement.scrollHeight]")
        shot = self._tell("Page.captureScreenshot", captureBeyondViewport=True,
                          clip={"x": 0, "y": 0, "width": size[0], "height": size[1], "scale": 1})
        path.write_bytes(base64.b64decode(shot["data"]))

    def wait_until_drawn(self, canvas):
        self.wait_until("const canvas = document.querySelector(arguments[0]);"
                        "return canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data.some(Boolean)", canvas)

    def count_layouts(self, script):
        """How often the browser lays out the page while the script runs."""
        def layouts():
            return next(each["value"] for each in self._tell("Performance.getMetrics")["metrics"] if each["name"] == "LayoutCount")

        self._tell("Performance.enable")
        before = layouts()
        self.run(script)
        return layouts() - before

    def logs(self, kind):
        return self._call("POST", f"{self.session}/se/log", {"type": kind})

    def requested(self):
        """The addresses that the page asked for since this was called last."""
        messages = [json.loads(entry["message"])["message"] for entry in self.logs("performance")]
        return [message["params"]["request"]["url"] for message in messages
                if message["method"] == "Network.requestWillBeSent"]

    def close(self):
        try:
            if self.session:
                self._call("DELETE", self.session)
        finally:
            os.killpg(self.driver.pid, signal.SIGKILL)
            self.driver.wait()
            shutil.rmtree(self.profile, ignore_errors=True)
