"""The operator's record of what the cluster was told to keep (guarantee 6). It follows the commands, and never asks p2p."""

from tests.chaos.data import content_id, noise

OPERATOR = "operator"


class Kept:
    """A content whose source is deleted after each command, so that only its references keep it."""

    def __init__(self, name):
        self.name, self.link = name, None
        self.tree = {"main.bin": noise(name, 70_000), "name.txt": name.encode()}
        self.requests = {}  # owner -> the copies that it is certain to have asked for; an owner is OPERATOR or a name
        self.pins = set()  # (host, owner); an owner is OPERATOR or a folder
        self.name_links = {}  # owner -> link, of the names that must resolve to this content
        self.withdrawn = self.purged = False  # the operator's request, or all requests and copies, must stay away

    @property
    def id(self):
        return content_id(self.link)

    @property
    def wanted(self):
        return max(self.requests.values(), default=0)

    def request(self, owner, copies, succeeded):
        """A command that has failed may have had its effect or not, so only the weaker of both states is certain."""
        certain = copies if succeeded else min(copies, self.requests.get(owner, 0))
        self.requests.pop(owner, None)
        if certain:
            self.requests[owner] = certain
        if copies:
            self.purged = False
        if owner == OPERATOR:
            self.withdrawn = not copies and (succeeded or self.withdrawn)

    def purge(self, succeeded):
        for owner in {OPERATOR, *self.requests}:
            self.request(owner, 0, succeeded)
        self.name_links.clear()
        self.purged |= succeeded

    def lose_host(self, host):
        """Pins end with their host. Requests outlive it."""
        self.pins = {pin for pin in self.pins if pin[0] is not host}

    def forget(self):
        """Makes a loss count once."""
        self.purge(succeeded=False)
        self.pins = set()
