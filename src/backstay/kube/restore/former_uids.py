"""Finds restored objects that still name the former uid of another restored object, in an annotation or anywhere else.

The API server gives every object a new uid. The restore writes the new uid into `ownerReferences`. It does not change uids in
other places, because it does not know what they are used for.
"""

import json
import re
from collections.abc import Iterable

from backstay.kube.export.references import Reference
from backstay.kube.export.strip_by_kind import LAST_APPLIED
from backstay.kube.restore.steps import Step
from backstay.kube.safe_access import mapping, text

_UID = re.compile(r"(?<![\w-])[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?![\w-])")
"""Matches only a whole word: `pvc-` followed by a uid is the name of a volume, which stays valid."""


def note_former_uids(steps: Iterable[Step]) -> None:
    """Set `former_uids` of every object that is created."""
    created = list(steps)
    by_uid: dict[str, Reference] = {
        text(creation.stored, "metadata", "uid"): creation.reference for creation in created
    }
    for step in created:
        metadata = mapping(step.body, "metadata")
        annotations = {name: value for name, value in mapping(metadata, "annotations").items() if name != LAST_APPLIED}
        content = json.dumps({**step.body, "metadata": {**metadata, "annotations": annotations}})
        named = (by_uid.get(match) for match in _UID.findall(content))
        step.former_uids = tuple(dict.fromkeys(uid_key for uid_key in named if uid_key is not None))
