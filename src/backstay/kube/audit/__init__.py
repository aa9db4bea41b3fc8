"""Finds problems in what a cluster has stored, from the objects alone: the cluster does not have to run.

    audit = Audit(Terms(...))
    for each in objects: audit.add(each, value)   every object at the newest revision
    audit.add_past(...)                           every older revision, because deleted objects are still in the file
    audit.findings()

Each module checks one thing and declares its findings. `Terms` has the facts that the checks need besides the objects: the
encryption configuration, the release that will read the data, and the time. Only `source` reads a store.
"""

from backstay.kube.audit.audit import Audit, Terms
from backstay.kube.audit.key_rotation import encryption_remedy

__all__ = ["Audit", "Terms", "encryption_remedy"]
