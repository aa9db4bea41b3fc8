"""Grades quiz questions against the running etcd.

This applies to questions that have a `fact` field. Depending on the question, the module either looks up the correct
answer or checks that the learner has made the requested change.
"""

from collections.abc import Callable

from backstay.etcd import Client
from backstay.lab.cluster.scene import Scene

_DEPLOYMENT = b"/registry/deployments/default/nginx"


def is_right(fact: str, scene: Scene, answer: str) -> bool:
    """Check whether the learner's answer matches the data in etcd, or whether the requested change has been made."""
    if fact == "old_value":
        return answer.strip() == str(scene.truth["old"])
    if fact == "whole_file":
        return answer.strip().removeprefix("quiz/").removesuffix(".db") == str(scene.truth["whole"]).removesuffix(".db")
    with scene.client() as client:
        if fact in _CLIENT_CHECKS:
            return _CLIENT_CHECKS[fact](client)
        return answer.strip().rstrip("/").removeprefix("0x").lower() == _ANSWERS[fact](client).rstrip("/").lower()


def _mod_revision(client: Client) -> str:
    found = client.kv.get(_DEPLOYMENT)
    return str(found.mod_revision) if found is not None else ""


def _first_bytes(client: Client) -> str:
    found = client.kv.get(_DEPLOYMENT)
    return found.value[:4].hex() if found is not None else ""


def _key_of(prefix: bytes, name: bytes) -> Callable[[Client], str]:
    def find(client: Client) -> str:
        keys = (item.key for page in client.kv.range_pages(prefix, keys_only=True) for item in page.items)
        return next((key.decode() for key in keys if key.endswith(name)), "")

    return find


def _node_prefix(client: Client) -> str:
    return _key_of(b"/registry/", b"/node-1")(client).rpartition("/")[0].replace("csinodes", "minions")


def _event_seconds(client: Client) -> str:
    event = client.kv.range(b"/registry/events/", range_end=b"/registry/events0", limit=1).items[0]
    return str(client.lease.time_to_live(event.lease).granted_ttl_seconds)


def _secrets(client: Client) -> str:
    return str(client.kv.range(b"/registry/secrets/", range_end=b"/registry/secrets0", count_only=True).count)


def _has_version_three(client: Client) -> bool:
    found = client.kv.get(b"/quiz/a")
    return found is not None and found.version == 3


def _ends_soon(client: Client) -> bool:
    found = client.kv.get(b"/quiz/soon")
    return found is not None and bool(found.lease) and 0 < client.lease.time_to_live(found.lease).ttl_seconds <= 60


_ANSWERS: dict[str, Callable[[Client], str]] = {
    "deployment_version": _mod_revision,
    "service_key": _key_of(b"/registry/services/specs/", b"/default/web"),
    "node_prefix": _node_prefix,
    "first_bytes": _first_bytes,
    "revision": lambda client: str(client.kv.range(b"/quiz/", limit=1).header.revision),
    "event_seconds": _event_seconds,
    "secrets": _secrets,
    "password": lambda client: "password123" if b"password123" in getattr(
        client.kv.get(b"/registry/secrets/default/db-password"), "value", b""
    ) else "",
}  # fmt: skip
_CLIENT_CHECKS: dict[str, Callable[[Client], bool]] = {"version_three": _has_version_three, "soon_gone": _ends_soon}
