"""Success conditions for the `quota` lab: space has been reclaimed, no alarm is active and no data has been lost.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

from backstay.etcd.messages.results import MemberStatus
from backstay.lab.cluster.restore_check import lasting
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, once
from backstay.lab.labs.quota.state import QUOTA_BYTES, STORM

_HALF = QUOTA_BYTES // 2


def answer(scene: Scene, word: str) -> str:
    """Check that the learner's answer names the key that has 700 versions. Returns a hint if the answer is wrong,
    otherwise an empty string.
    """
    if STORM.endswith(word.rstrip("/")) and "storm" in word:
        return ""
    return "That is not the correct key. Look for a key with many revisions:  backstay kube top live"


@once
def why_no_room(scene: Scene) -> str:
    """Return a diagnosis if the database file is larger than half of the original quota, otherwise an empty string."""
    status = _status(scene)
    in_use, size = status.database_in_use_bytes, status.database_size_bytes
    if in_use > _HALF:
        etcd = scene.running("etcd")
        command = " ".join(etcd.command) if etcd else ""
        if f"--quota-backend-bytes={QUOTA_BYTES}" not in command:
            return (
                f"a higher quota only buys time and does not fix the cause: {in_use >> 20} MB is in use, mostly by "
                "the history of one key"
            )
        if size - in_use < in_use and not _alarms(scene):
            quota = QUOTA_BYTES >> 20
            return f"the alarm will be raised again on the next write: {in_use >> 20} MB is in use, and the quota is {quota} MB"
        return f"{in_use >> 20} MB is in use, almost all of it by old revisions, which etcd retains until they are compacted"
    if size > _HALF:
        return (
            f"only {max(1, in_use >> 20)} MB is in use after compaction, but the database file is still {size >> 20} "
            "MB. Because the quota applies to the file size, you must defragment the database"
        )
    return ""


def is_disarmed(scene: Scene) -> str:
    """Check that etcd has no active alarms."""
    if _alarms(scene):
        return (
            "the NOSPACE alarm is still active; etcd rejects new data until you disarm it, even if space is available"
        )
    return ""


def takes_writes(scene: Scene) -> str:
    """Check that etcd accepts writes by requesting a lease."""
    if why_no_room(scene):
        return "free up space first"
    return "" if scene.takes_writes() else "etcd still refuses to grant a lease"


def nothing_lost(scene: Scene) -> str:
    """Check that the cluster's objects are unchanged, ignoring events and other short-lived keys."""
    values = scene.values or {}
    lost = [key for key, value in lasting(scene.truth["values"]).items() if values.get(key) != value]
    return f"changed objects: {len(lost)}, for example {lost[0]}" if lost else ""


def went_on(scene: Scene) -> str:
    """Check that etcd's revision has not decreased."""
    return (
        ""
        if _status(scene).header.revision >= scene.truth["revision"]
        else "the revision has decreased, which means that a backup was restored"
    )


def _status(scene: Scene) -> MemberStatus:
    with scene.client() as client:
        return client.maintenance.status()


def _alarms(scene: Scene) -> bool:
    with scene.client() as client:
        return bool(client.maintenance.alarms())


FACTS = (
    Fact("the database uses less than half of its quota", why_no_room),
    Fact("no alarm is active", is_disarmed),
    Fact("etcd accepts writes", takes_writes),
    Fact("every other object is unchanged", nothing_lost, is_kept=True, still_safe="all objects exist"),
    Fact("the revision has not decreased", went_on, is_kept=True),
)
