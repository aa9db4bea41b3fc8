"""Finds problems in a cluster's stored objects. The cluster does not need to be running.

    audit = Audit(Terms(...))
    for each in objects: audit.add(each, value)   every object at the latest revision
    audit.add_past(...)                           older revisions, because the file still contains deleted objects
    audit.findings()

Each check is implemented in its own module. `Terms` contains the other inputs: the encryption configuration, the
Kubernetes release that will read the data, and the current time. Only `source` reads a database.
"""

from backstay.kube.audit.audit import Audit, Terms
from backstay.kube.audit.key_rotation import encryption_remedy

__all__ = ["Audit", "Terms", "encryption_remedy"]
