"""Success conditions for the `friday` lab: the disk has free space, the orders from the 18:00 backup are restored and a
new backup has been taken.

Each condition is a function that returns an empty string if it is met, otherwise a one-sentence diagnosis.
"""

from backstay.lab.cluster.control_plane import DATA
from backstay.lab.cluster.restore_check import why_no_answer, why_no_etcd
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, Unsolvable, once
from backstay.lab.labs.friday.state import BACKUP, DISK, DUMP, ORDERS, free_share, has_disk, head_of
from backstay.lab.store_files import problem_of
from backstay.runtime import file_status

_WANTED_SHARE = 0.1


def answer(scene: Scene, word: str) -> str:
    """Check that the learner's answer names the disk, or the quota if the lab has no dedicated disk. Returns a hint if
    the answer is wrong, otherwise an empty string.
    """
    lowered = word.lower()
    if any(phrase in lowered for phrase in ("disk", "var/lib", "file system", "filesystem", "platte")):
        return ""
    if "quota" in lowered and not has_disk(scene):
        return ""
    return "Check the host, not Kubernetes:  df var/lib"


def has_room(scene: Scene) -> str:
    """Check that space has been freed on etcd's disk."""
    if file_status.exists(scene.path(DUMP)) and scene.path(DUMP).stat().st_size:
        return f"{DUMP} is still using the disk space and is not needed"
    if has_disk(scene) and free_share(scene.path(DISK)) < _WANTED_SHARE:
        return (
            f"only {free_share(scene.path(DISK)):.0%} of the disk is free; check what else is in {DISK}, such as an "
            "incomplete restore"
        )
    return ""


@once
def why_not_served(scene: Scene) -> str:
    """Return a diagnosis if etcd is not serving all of the orders from the 18:00 backup, otherwise an empty string."""
    if not file_status.exists(scene.path(BACKUP)):
        raise Unsolvable(f"{BACKUP} has been deleted")
    if scene.running("etcd") is None:
        if file_status.is_dir(scene.path(DATA) / "member") and not file_status.is_dir(scene.path(DATA) / "member/wal"):
            return "etcd is not running, and its WAL has been deleted; restore the 18:00 backup"
        return why_no_etcd(scene)
    if why := why_no_answer(scene):
        return why
    count = sum("/configmaps/production/order-" in key for key in scene.values or {})
    return (
        ""
        if count >= ORDERS
        else f"etcd is running, but {ORDERS - count} of {ORDERS} orders are missing; restore the 18:00 backup"
    )


def is_saved_again(scene: Scene) -> str:
    """Check that a valid backup was taken after the cluster was repaired."""
    container = scene.running("etcd")
    if why_not_served(scene) or container is None:
        return "repair the cluster first"
    newer = [
        path for path in file_status.glob(scene.host, "**/*.db")
        if file_status.is_file(path) and path != scene.path(BACKUP) and path.stat().st_mtime > container.created
        and not path.is_relative_to(scene.path(DISK))
    ]  # fmt: skip
    if not newer:
        return "no backup has been taken since the repair, so the repaired data would be lost if etcd failed again"
    problem = problem_of(max(newer, key=lambda path: path.stat().st_mtime))
    return f"the new backup failed verification: {problem}" if problem else ""


def damage_is_kept(scene: Scene) -> str:
    """Check that the corrupt data directory has been kept, even if it was renamed."""
    for path in file_status.glob(scene.host, "**/snap/db"):
        if file_status.is_file(path) and head_of(path) == scene.truth["damaged"]:
            return ""
    return "the corrupt data directory has been deleted; you should keep it until the restored data has been verified"


FACTS = (
    Fact("etcd's disk has free space", has_room),
    Fact("etcd returns the 60 orders that existed at 18:00", why_not_served),
    Fact(
        "the API server is ready",
        lambda scene: "" if scene.api_server_status() == 200 else "it is waiting for etcd",
    ),
    Fact("a complete backup was taken after the repair", is_saved_again),
    Fact(
        "the corrupt data directory is preserved",
        damage_is_kept,
        is_kept=True,
        still_safe="the corrupt data directory still exists",
    ),
)
