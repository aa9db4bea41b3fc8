"""Success conditions for the `quorum` lab: the three members form a single cluster that contains all 40 orders.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

from backstay.errors import BackstayError
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, once
from backstay.lab.labs.quorum.state import NUMBERS, ORDERS, PREFIX, client_port, hosts
from backstay.runtime import file_status

_END = PREFIX[:-1] + b"0"


def answer(scene: Scene, word: str) -> str:
    """Check the learner's answer against the number of orders: 40, or 41 including the order in last night's backup.
    Returns a hint if the answer is wrong, otherwise an empty string.
    """
    if word in (str(ORDERS), str(ORDERS + 1)):
        return ""
    return "Use a serializable read, which does not require a quorum: --consistency=s"


@once
def why_not_all_serve(scene: Scene) -> str:
    """Check that all three members are healthy and belong to the same cluster. Returns a diagnosis, or an empty string
    if the check passes.
    """
    identities: dict[int, int] = {}
    silent = []
    for number in NUMBERS:
        try:
            with scene.client(client_port(number)) as client:
                status = client.maintenance.status()
                identities[number] = status.header.cluster_id
                if not status.leader:
                    silent.append(number)
        except BackstayError:
            silent.append(number)
    logs = {host.host.name: host.recent_log("etcd") for host in hosts(scene)}
    if len(set(identities.values())) > 1 or (
        silent and any("cluster ID mismatch" in output for output in logs.values())
    ):
        return "`cluster ID mismatch`: there are two clusters. Stop all three members and restore all of them from the same file"
    if len(silent) == len(NUMBERS):
        return (
            "there is no leader because one member out of three is not a quorum. Recover the other two members, or "
            "create a new cluster"
        )
    if silent:
        log = next((host.last_words("etcd") for host in hosts(scene) if host.host.name == f"etcd-{silent[0]}"), "")
        return f"etcd-{silent[0]} is not serving requests; last log line: {log}"
    return ""


def has_orders(scene: Scene) -> str:
    """Check that etcd contains all of the sample orders."""
    if why_not_all_serve(scene):
        return "repair the members first"
    with scene.client() as client:
        count = client.kv.range(PREFIX, range_end=_END, count_only=True).count - 1
    if count < ORDERS:
        return (
            f"{ORDERS - max(0, count)} of {ORDERS} orders are missing because last night's backup was restored; the "
            "surviving member had all of them"
        )
    return ""


def agree(scene: Scene) -> str:
    """Check that all members report the same HashKV value."""
    if why_not_all_serve(scene):
        return "repair the members first"
    found = set()
    for number in NUMBERS:
        with scene.client(client_port(number)) as client:
            found.add(client.maintenance.hash_kv(client.kv.range(PREFIX, limit=1).header.revision).hash)
    return (
        ""
        if len(found) == 1
        else "the members have different HashKV values, so they were not restored from the same file"
    )


def old_is_kept(scene: Scene) -> str:
    """Check that the surviving member's data directory, or a copy of it, has been kept, even if it was renamed."""
    if any(path.stat().st_ino == scene.truth["survivor"] for path in file_status.glob(scene.place.host, "**/member")):
        return ""
    if sum(1 for _ in file_status.glob(scene.place.host, "etcd-1/**/member/snap/db")) > 1 or list(
        file_status.glob(scene.place.host, "*/member/snap/db")
    ):
        return ""
    if len(list(file_status.glob(scene.place.host, "**/member/snap/db"))) > len(NUMBERS):
        return ""
    return (
        "the surviving member's old data directory has been deleted; you should keep it until the new cluster has "
        "been verified"
    )


FACTS = (
    Fact("all three members are healthy and form one cluster", why_not_all_serve),
    Fact("all 40 orders exist", has_orders),
    Fact(
        "etcd accepts writes",
        lambda scene: "" if not why_not_all_serve(scene) and scene.takes_writes() else "writes are still rejected",
    ),
    Fact("all members have the same data", agree),
    Fact("the surviving member's old data directory is preserved", old_is_kept, is_kept=True),
)
