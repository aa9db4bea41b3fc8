"""Success conditions for the `rotten` lab: the cluster is restored from the newest complete backup, and the backup
files are unchanged.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

from backstay.errors.suggest import OWN, suggest
from backstay.lab.cluster.control_plane import DATA
from backstay.lab.cluster.restore_check import lasting, why_not_on, why_not_state_of
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, Unsolvable, once
from backstay.lab.labs.rotten.state import FILES, MONDAY, WHOLE, WRONG_NAME, digest
from backstay.lab.store_files import value_in

_CONFIG = "/registry/configmaps/production/app-config"


def answer(scene: Scene, word: str) -> str:
    """Check that the learner's answer names 06.db, the snapshot that has no SHA-256 trailer. Returns a hint if the
    answer is wrong, otherwise an empty string.
    """
    name = word.rpartition("/")[2].removesuffix(".db")
    if name == "06":
        return ""
    if name == "monday":
        return "That backup is complete but three days old. There is a newer one."
    if name in ("12", "18"):
        inspect_command = suggest(OWN, "backstay snapshot verify backup/{}.db", name)
        return f"{name}.db is corrupt, even though its status looks normal:  {inspect_command}"
    return "Enter one of the four files in backup/, for example monday.db"


@once
def why_not_running(scene: Scene) -> str:
    """Return the reason why etcd is not serving the data in var/lib/etcd, or an empty string if it is."""
    if not digest(scene, WHOLE):
        raise Unsolvable(f"{WHOLE} has been deleted")
    return why_not_on(scene, DATA)


def has_state(scene: Scene) -> str:
    """Check that the data in etcd matches the snapshot 06.db."""
    if why_not_running(scene):
        return "etcd is not running on that directory yet"
    if len(lasting(scene.values or {})) < 10:
        return (
            "etcd is running but empty: the kubelet created var/lib/etcd because the manifests were moved into place "
            "before the data was restored"
        )
    with scene.client() as client:
        found = client.kv.get(_CONFIG.encode())
        is_old = client.kv.get(b"/registry/configmaps/production/orders-tuesday") is None
    if found is not None and WRONG_NAME in found.value:
        count = len(scene.values or {})
        return (
            f"1 of {count} objects differs from the original: app-config contains {WRONG_NAME.decode()}. The failed "
            "hash check indicated that the file was corrupt."
        )
    if is_old and value_in(scene.path(MONDAY), _CONFIG) is not None:
        return "this is Monday's backup, which is complete but does not include Tuesday's orders. A newer complete backup exists"
    return why_not_state_of(scene, scene.truth["values"], WHOLE)


def files_kept(scene: Scene) -> str:
    """Check that the four backup files are unchanged."""
    changed = [name for name in FILES if digest(scene, name) != scene.truth["files"][name]]
    return (
        f"{changed[0]} has been modified, but in this lab you must keep the original file for the insurance company. "
        "Run `lab reset` to recreate it"
        if changed
        else ""
    )


FACTS = (
    Fact("etcd is using var/lib/etcd", why_not_running),
    Fact("the cluster's data matches the newest complete backup", has_state),
    Fact(
        "the API server is ready", lambda scene: "" if scene.api_server_status() == 200 else "it is not responding yet"
    ),
    Fact("all four files are unchanged", files_kept, is_kept=True, still_safe="the files are unchanged"),
)
