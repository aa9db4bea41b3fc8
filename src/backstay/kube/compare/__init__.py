"""The differences between two objects, or two sets of objects, by Kubernetes' meaning instead of by text.

    compare_objects(before, after)                 the fields that differ, with their paths
    compare_stored(pairs, decode)                  what was created, deleted, changed, created again
    Noise                                          fields and objects that change by themselves, left out on request

Lists whose elements have names are compared by name, quantities by value (`1Gi` is `1024Mi`). Secrets are compared like all
other objects; a caller that prints them hides their values with `shown`. Only `changes` reads a store.
"""

from backstay.kube.compare.fields import MISSING, FieldChange, compare_objects
from backstay.kube.compare.noise import Noise
from backstay.kube.compare.redaction import shown
from backstay.kube.compare.sets import Change, ObjectChange, compare_stored

__all__ = [
    "MISSING", "Change", "FieldChange", "Noise", "ObjectChange", "compare_objects", "compare_stored", "shown",
]  # fmt: skip
