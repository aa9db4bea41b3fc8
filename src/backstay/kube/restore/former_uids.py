"""Find restored objects that still contain the old UID of another restored object, for example in an annotation.

The API server assigns a new UID to every restored object. The restore updates `ownerReferences`, but leaves UIDs in
other fields unchanged because their purpose is unknown.
"""

import json
import re
from collections.abc import Iterable

from backstay.kube.export.references import Reference
from backstay.kube.export.strip_by_kind import LAST_APPLIED
from backstay.kube.restore.steps import Step
from backstay.kube.safe_access import mapping, text

_UID = re.compile(r"(?<![\w-])[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}(?![\w-])")
"""A pattern that matches a standalone UID. It does not match volume names of the form `pvc-<UID>`, which remain valid."""


def note_former_uids(steps: Iterable[Step]) -> None:
    """Find the objects that still contain the old UID of a restored object, and record those restored objects in each
    step's `former_uids`.
    """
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
