"""Prepares objects for `kubectl apply` by removing server-managed fields and omitting objects that are recreated
automatically.

    left_out      the reason why an object is not exported, or None
    applicable    the object's JSON as a user would have written it
    stage_of      the apply order: namespaces and CRDs first, webhooks last

The rules follow the API server's behaviour on create. A new object gets a new UID, so the garbage collector would
delete objects that still refer to their owner's old UID. These modules do not redact secrets.
"""

from backstay.kube.export.exclusions import Left, left_out
from backstay.kube.export.object_context import ExportContext
from backstay.kube.export.order import Stage, sort_key, stage_of
from backstay.kube.export.strip import applicable

__all__ = ["ExportContext", "Left", "Stage", "applicable", "left_out", "sort_key", "stage_of"]
