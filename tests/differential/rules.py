"""Judges one pull. The outcomes must be equal; each exception is listed here with its reason."""

from tests.differential.processes import sha256
from tests.differential.upstream import main_file


def must_survive_outage(plan, client):
    """A public image, or a URL with a SHA-256, that this host has stored needs no origin."""
    stored = not any(plan[name] for name in ("private", "login", "then", "store", "hosts", "no-agent", "no-way-out", "anonymous-429"))
    return stored and (plan["sha256"] == "right" or client.has("image") and plan["layers"] not in ("foreign", "sha512"))


def judge(plan, client, second, direct, through, right, first_was_ok):
    """Returns (is it acceptable, why). `right()` is the direct outcome against a server without quirks."""
    if second and plan["outage"]:
        if through.status == "ok" and plan["private"]:
            return False, "private data was served while the origin could not check the caller"
        if through.status != "ok" and first_was_ok and must_survive_outage(plan, client):
            return False, "stored public data was not served during the outage"
        # p2p cannot know what has changed at an origin that is down.
        if through.status == "ok" and through in (right(), right(first=True)):
            return True, "served during an outage"
    if through == direct:
        return True, "equal"
    if through.status == "hung" or through.data == "crashed":
        return False, "p2p hangs or crashes"
    # crane sends its password to a mirror that did not challenge /v2/. The mirror passes credentials to the registry's own host only,
    # so it cannot get a token from another host, nor use one there.
    needs_login = plan["private"] or plan["anonymous-429"] or plan["token"] == "login-only"
    other_host = plan["forwarded"] or plan["gateway"] or (plan["private"] != "basic" and not plan["own-realm"])
    if client.name.startswith("crane") and needs_login and other_host and through.status == "failed":
        return True, "crane's password was not sent to another host"
    # An agent that holds a public file with the given SHA-256, in its store or at a target, does not contact the server.
    is_held = second and first_was_ok and plan["sha256"] == "right" and not (plan["private"] or plan["no-agent"])
    if is_held and plan["then"] == "deleted" and through == right(first=True):
        return True, "served by its SHA-256"
    # curl gets the old file in one request. p2p may need several, and then gives the new file or fails, but never gives a mixture.
    if plan["replaced"] and (through.status == "failed" or through.data == sha256(main_file(plan, 1 + (second and plan["then"] == "moved"))[::-1])):
        return True, "the file was replaced meanwhile"
    if direct != right():
        # The server's quirks made the direct client give up, or accept wrong bytes. p2p retries, and checks digests.
        # A wrong password for public data counts as such a quirk, since the mirror needs none.
        if through == right():
            return True, "right only through p2p"
        if through.status == "failed":
            return True, "wrong bytes refused" if direct.status == "ok" else "equal"
    return False, "the outcomes differ"
