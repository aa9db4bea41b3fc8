"""Compares two Kubernetes objects, or two sets of objects, semantically rather than as text.

    compare_objects(before, after)                 the fields that differ, with their paths
    compare_stored(pairs, decode)                  the objects that were created, deleted, changed or recreated
    Noise                                          automatically updated fields and objects, which can be ignored

Well-known lists are compared by name, and most quantities by value (`1Gi` equals `1024Mi`). Secrets are compared like
any other object, so callers must redact them with `shown` before printing. Only `changes` reads a database.
"""

from backstay.kube.compare.fields import MISSING, FieldChange, compare_objects
from backstay.kube.compare.noise import Noise
from backstay.kube.compare.redaction import shown
from backstay.kube.compare.sets import Change, ObjectChange, compare_stored

__all__ = [
    "MISSING", "Change", "FieldChange", "Noise", "ObjectChange", "compare_objects", "compare_stored", "shown",
]  # fmt: skip
