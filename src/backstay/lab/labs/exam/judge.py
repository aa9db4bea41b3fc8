"""Success conditions for the `exam` lab, with diagnoses of common mistakes.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

from pathlib import Path

from backstay.lab.cluster.restore_check import why_not_on, why_not_state_of
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, Unsolvable, once
from backstay.lab.labs.exam.state import MARKER
from backstay.lab.store_files import is_untouched, problem_of, value_in
from backstay.runtime import file_status

SAVED, PREVIOUS = "opt/snapshot.db", "opt/previous.db"
WANTED, OLD = "var/lib/etcd-restore", "var/lib/etcd"


def answer(scene: Scene, word: str) -> str:
    """Check the learner's answer against the client port in etcd's manifest. Returns a hint if the answer is wrong,
    otherwise an empty string.
    """
    if word == str(scene.truth["port"]):
        return ""
    if word == str(scene.settings.ports["peer"]):
        return "That is the peer port. Clients use a different port."
    return (
        "That is not the correct port. Always look up the port in the manifest, even in an exam: grep listen-client "
        "$M/etcd.yaml"
    )


def saved(scene: Scene) -> str:
    """Check that the learner's snapshot is complete and was saved after the lab started."""
    path = scene.path(SAVED)
    if not file_status.exists(path):
        return _elsewhere(scene, path)
    if problem := problem_of(path):
        return f"{SAVED} is not a complete snapshot: {problem}"
    if str(scene.truth["marker"]).encode() not in (value_in(path, MARKER) or b""):
        return f"{SAVED} does not contain this etcd's current data; save the snapshot again"
    return ""


def _elsewhere(scene: Scene, path: Path) -> str:
    partial = path.with_name(f"{path.name}.part")
    if file_status.exists(partial):
        return (
            "the snapshot was started but did not finish: etcd requires a client certificate, although etcdctl only "
            "reports a timeout"
        )
    return f"{SAVED} does not exist yet; run `etcdctl snapshot save` with the endpoint and the three TLS files"


@once
def why_not_on_it(scene: Scene) -> str:
    """Return the reason etcd is not serving the restored data directory, or an empty string if it is."""
    if not file_status.exists(scene.path(PREVIOUS)):
        raise Unsolvable(f"{PREVIOUS} has been deleted")
    return why_not_on(scene, WANTED)


def has_state(scene: Scene) -> str:
    """Check that the data in etcd matches the backup."""
    if why_not_on_it(scene):
        return "etcd is not using the new directory yet"
    return why_not_state_of(scene, scene.truth["previous"], PREVIOUS)


FACTS = (
    Fact("opt/snapshot.db is complete and was saved after the lab started", saved),
    Fact("etcd uses var/lib/etcd-restore", why_not_on_it),
    Fact("the cluster's data matches opt/previous.db", has_state),
    Fact(
        "the API server is ready",
        lambda scene: "" if scene.api_server_status() == 200 else "/readyz does not return 200 yet",
        is_kept=True,
    ),
    Fact(
        "var/lib/etcd still exists",
        lambda scene: (
            ""
            if is_untouched(scene.path(OLD))
            else "var/lib/etcd was modified or deleted, so you can no longer roll back to it"
        ),
        is_kept=True,
        still_safe="the old directory is unchanged",
    ),
)
