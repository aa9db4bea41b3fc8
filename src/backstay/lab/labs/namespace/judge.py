"""Success conditions for the `namespace` lab: the objects from Monday's backup are restored, and newer changes by other
users are preserved.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

from backstay.kube.compare import Change, ObjectChange
from backstay.kube.export import ExportContext, Left, left_out
from backstay.kube.export.drift import written_fields
from backstay.kube.export.lost import lost
from backstay.kube.objects import open_objects
from backstay.kube.values import KubernetesObject
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, Unsolvable
from backstay.lab.labs.namespace.state import BACKUP, NEWER
from backstay.runtime import file_status
from backstay.sources import open_direct
from backstay.sources.live import LiveSource

OBJECTS = 9


def answer(scene: Scene, word: str) -> str:
    """Check the learner's answer against the number of deleted objects that controllers would not recreate. Returns a
    hint if the answer is wrong, otherwise an empty string.
    """
    if word == str(OBJECTS):
        return ""
    if word.isdigit() and int(word) > OBJECTS:
        return (
            "That number is too high. Controllers create pods, ReplicaSets, Endpoints and Events automatically; "
            "count only the objects that users created."
        )
    return "That is not correct. Compare with Monday's backup: backstay kube lost --from backup/monday.db"


def is_back(scene: Scene) -> str:
    """Check that the user-created objects in `production` match Monday's backup."""
    if not file_status.exists(scene.path(BACKUP)):
        raise Unsolvable(f"{BACKUP} has been deleted")
    if scene.values is None:
        return f"etcd is not responding: {scene.error}"
    before = open_objects(open_direct(str(scene.path(BACKUP))))
    with before.source, open_objects(LiveSource(scene.client())).source as living:
        found = [
            change
            for change in lost(before, open_objects(living), namespace="production").changes
            if change.before is not None and not _is_of_a_controller(change.before) and _is_missing_or_edited(change)
        ]
    if not found:
        return ""
    names = [f"{change.identity.group_resource} {change.identity.name}" for change in found]
    back = OBJECTS - len(found)
    if all(change.identity.resource == "secrets" for change in found):
        return (
            f"{back} of {OBJECTS} objects match the backup, but {names[0]} is missing. Exports omit Secrets unless "
            "you add --show-secrets"
        )
    if back <= 0:
        return "the production namespace does not exist yet; Monday's backup contains all of its objects"
    return (
        f"{back} of {OBJECTS} objects match the backup; the objects that are still missing or different include "
        f"{', '.join(names[:3])}"
    )


def _is_missing_or_edited(change: ObjectChange) -> bool:
    """Check whether an object is missing or has different user-specified fields.

    Other differences are ignored because the learner may solve the lab by applying exported YAML, which gives the
    Service a new IP address and the PVC a new volume.
    """
    if change.change is Change.DELETED or change.before is None or change.after is None:
        return True
    return bool(written_fields(change.identity, change.before.json or {}, change.after.json or {}, ExportContext()))


def _is_of_a_controller(obj: KubernetesObject) -> bool:
    """Check whether an object is normally created by a controller. `kube lost` reports such objects if they are
    missing, but the lab cannot recreate all of them.
    """
    return obj.identity.resource == "replicasets" or left_out(obj.identity, obj.json, ExportContext()) is Left.MADE


def others_kept(scene: Scene) -> str:
    """Check that the objects written by other users after the backup still exist."""
    missing = [key for key in NEWER if scene.values is not None and key not in scene.values]
    if missing:
        return (
            f"production has been restored, but {len(missing)} of {len(NEWER)} objects written since lunch were lost. "
            "Do not roll back the whole cluster to recover one namespace. Run `lab reset` to start again"
        )
    return ""


def went_on(scene: Scene) -> str:
    """Check that etcd's revision has not decreased."""
    with scene.client() as client:
        revision = client.kv.range(b"/registry/", limit=1).header.revision
    return (
        ""
        if revision >= scene.truth["revision"]
        else "the revision has decreased, so clients with open watches no longer receive events"
    )


FACTS = (
    Fact("the objects in production match Monday's backup", is_back),
    Fact(
        "the objects that other users have written since lunch still exist",
        others_kept,
        is_kept=True,
        still_safe="other users' changes are intact",
    ),
    Fact("the revision has not decreased", went_on, is_kept=True),
)
