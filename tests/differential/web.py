"""A web server with one file."""

import urllib.parse

from tests.differential.server import Response
from tests.differential.upstream import FILE_NAMES, PASSWORD, Upstream, basic, main_file

# Endings of the URL as the user types them, where they differ from an encoded file name.
TYPED = {"plus": "a+b=c&d.bin", "query": "get?name=a%2Fb&v=1+2", "fragment": "data.bin#sha256=0", "dots": "a/../data.bin", "slash": "latest/"}


class Web(Upstream):
    def publish(self):
        self.data = main_file(self.plan, self.version)
        self.ending = TYPED.get(self.plan["file-name"]) or urllib.parse.quote(FILE_NAMES[self.plan["file-name"]])

    def arm_faults(self):
        super().arm_faults()
        self._requests = 0

    def modified(self, data):
        return super().modified(data) + (0 if data is self.data else 100)

    def _admits(self, request):
        return not self.private or request.authorization in (basic(PASSWORD), f"Bearer {PASSWORD}") or PASSWORD in (
            request.headers.get("X-Api-Key"), request.headers.get("Cookie", "").removeprefix("session="), request.query.get("token"))

    def respond(self, request):
        if not self._admits(request):
            return Response(401, b"Log in", {"WWW-Authenticate": 'Basic realm="files"'})
        if not self.exists or request.route != "/files/" + urllib.parse.urlsplit(self.ending).path.removeprefix("a/../"):
            return Response(404, b"<html>Not found</html>")
        if self.plan["missing"]:
            return Response(410, b"<html>Gone</html>")
        self._requests += 1
        replaced = self.plan["replaced"] and self._requests > int(self.plan["replaced"])
        return self.deliver(request, self.data[::-1] if replaced else self.data)
