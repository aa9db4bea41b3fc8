"""Prepares objects for `kubectl apply`: removes the server's fields, and leaves out objects that are created again by themselves.

    left_out(obj, context)      why an object is not exported; None if it is exported
    applicable(obj, context)    its JSON as a person would have written it
    stage_of(identity)                when to apply it: namespaces and definitions first, webhooks last

The rules follow what the API server does on create. A new object gets a new uid, so the garbage collector would delete objects
that still name the old uid of their owner. These modules do not hide secrets.
"""

from backstay.kube.export.exclusions import Left, left_out
from backstay.kube.export.object_context import ExportContext
from backstay.kube.export.order import Stage, sort_key, stage_of
from backstay.kube.export.strip import applicable

__all__ = ["ExportContext", "Left", "Stage", "applicable", "left_out", "sort_key", "stage_of"]
