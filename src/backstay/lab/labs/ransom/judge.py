"""Success conditions for the `ransom` lab: the cluster is restored from the 02:00 backup, the intruder's access is
removed and the intruder had no access during the repair.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

import hashlib

from backstay.lab.cluster.restore_check import lasting, why_no_etcd, why_not_state_of
from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.supervisor import OPEN_DOOR
from backstay.lab.definition import Fact, Unsolvable, once
from backstay.lab.labs.ransom.state import BINDING, ORDERS
from backstay.lab.store_files import value_in
from backstay.runtime import file_status


def answer(scene: Scene, word: str) -> str:
    """Check that the learner's answer names the 02:00 backup file. Returns a hint if the answer is wrong, otherwise an
    empty string.
    """
    if ("02" in word.rpartition("-")[2] and "0200" in word.replace(":", "")) or word in ("02:00", "2:00", "02"):
        return ""
    if "06" in word.rpartition("-")[2][:2]:
        return "That file passes verification but contains 0 keys: it is a valid snapshot taken after etcd was wiped."
    if "18" in word.rpartition("-")[2][:2] or "tape" in word:
        return (
            "The tape backup is not compromised, but it is not the best choice: a newer backup file also contains "
            "the cluster's data."
        )
    return (
        "That is not the correct file. Check how many keys each file contains:  for f in tape/*.db backups/*.db; do "
        "etcdutl snapshot status $f; done"
    )


@once
def why_not_back(scene: Scene) -> str:
    """Return a diagnosis if etcd is not serving the data from the 02:00 backup, otherwise an empty string."""
    if not file_status.exists(scene.path(scene.truth["night"])):
        raise Unsolvable(f"{scene.truth['night']} has been deleted")
    if scene.running("etcd") is None:
        return why_no_etcd(scene)
    values = scene.values
    if values is None:
        return f"etcd is not responding: {scene.error}"
    if len(lasting(values)) < 10:
        return "etcd is healthy but almost empty: the newest file passes verification but contains 0 keys"
    if ORDERS not in values:
        return (
            "this is the data from the tape. It is not compromised, but it does not include the last order placed "
            "before 02:00"
        )
    return why_not_state_of(scene, {**scene.truth["values"], **_binding(values)}, "02:00")


def _binding(values: object) -> dict[str, str]:
    assert isinstance(values, dict)
    return {BINDING: values[BINDING]} if BINDING in values else {}


def visitor_is_out(scene: Scene) -> str:
    """Check that the intruder's ClusterRoleBinding has been deleted."""
    if why_not_back(scene):
        return "the cluster has not been restored yet"
    if BINDING in (scene.values or {}):
        return "the cluster has been restored, but so has the intruder's access; look for ClusterRoleBindings created at 01:40"
    return ""


def door_was_closed(scene: Scene) -> str:
    """Check that the API server did not accept requests while the intruder's ClusterRoleBinding existed. Only the time
    since etcd was last started is considered.
    """
    container = scene.running("etcd")
    notes = scene.place.behind / OPEN_DOOR
    begun = container.created if container is not None else 0.0
    times = [float(line) for line in notes.read_text().split()] if file_status.exists(notes) else []
    seconds = sum(at >= begun for at in times)
    if seconds:
        return (
            f"the API server accepted requests for {seconds} s while the intruder had access. Restore again, and "
            "remove the intruder's access before you start the API server"
        )
    return ""


def evidence_kept(scene: Scene) -> str:
    """Check that the original backup files are unchanged and that no new backup contains the intruder's ClusterRoleBinding."""
    known = scene.truth["files"]
    for name, digest in known.items():
        path = scene.path(name)
        if not file_status.is_file(path) or hashlib.sha256(path.read_bytes()).hexdigest() != digest:
            return (
                f"{name} has been modified or deleted, but it must be preserved as evidence of the attack. Run `lab "
                "reset` to recreate it"
            )
    for path in (
        file for file in file_status.glob(scene.host, "**/*.db") if str(file.relative_to(scene.host)) not in known
    ):
        if file_status.is_file(path) and value_in(path, BINDING) is not None:
            return f"a new backup contains the intruder's binding: {path.relative_to(scene.host)}"
    return ""


FACTS = (
    Fact("the cluster is restored to its state at 02:00", why_not_back),
    Fact("the intruder no longer has access", visitor_is_out),
    Fact(
        "the API server is ready",
        lambda scene: "" if scene.api_server_status() == 200 else "it is not running yet",
        is_kept=True,
    ),
    Fact("clients were unable to connect while the intruder still had access", door_was_closed, is_kept=True),
    Fact("all files are unchanged", evidence_kept, is_kept=True, still_safe="the evidence is unchanged"),
)
