"""Save the objects that a restore overwrites or deletes to an undo file.

The undo file is a partial snapshot, which `kube restore` can use to bring these objects back.
"""

import json
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from backstay.durable import Disk, durable_file
from backstay.durable.atomic_write import make_directories
from backstay.durable.os_errors import translated
from backstay.errors import BackstayError, RestoreRefused
from backstay.kube.crds import resources_of
from backstay.kube.export.references import FIRST_NAMESPACE, Reference, needs
from backstay.kube.keys import Layout
from backstay.kube.objects.cluster import Objects
from backstay.kube.objects.excerpt import encode_excerpt
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.steps import Plan
from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject
from backstay.runtime import file_status
from backstay.sources.open import open_direct
from backstay.sources.selection import Selection


def save_replaced(plan: Plan, objects: Objects, living: Living, file: Path, disk: Disk) -> None:
    """Write the objects that `plan` replaces to the undo file, which is readable only by its owner.

    Errors from `durable_file` are propagated.
    """
    saved = {Reference.to(identity): obj for identity, obj in plan.replaced}
    needed = (reference for identity, obj in plan.replaced for reference in needs(identity, obj))
    definitions = {reference for reference in needed if reference.kind == "CustomResourceDefinition"}
    context = {reference: obj for reference in (FIRST_NAMESPACE, *definitions) if (obj := living.referred(reference))}
    objects.learn(resources_of(context[reference] for reference in definitions & context.keys()))
    layout = Layout()  # Use the default key prefix so that the file can be read without extra options.
    by_key: dict[bytes, JsonObject] = {}
    for reference, obj in (context | saved).items():
        resource = objects.resources.of_kind(reference.group, reference.kind)
        # The type can be unknown for an object that belongs to an aggregated API and is in a Terminating namespace.
        if resource is None:
            raise RestoreRefused(
                f"no changes were made, because backstay does not recognise the type of {reference} and therefore "
                "cannot save it to the undo file",
                next_step="remove its finalizer manually, then rerun the command",
            )
        by_key[layout.key(resource, reference.name, reference.namespace)] = obj
    with translated(file):
        make_directories(disk, file.parent, 0o700)
    with durable_file(disk, file) as written:
        written.write([encode_excerpt(by_key)])


def saved_objects(directory: Path) -> Iterator[tuple[Path, list[JsonObject]]]:
    """Yield the readable undo files in `directory` with their objects, newest first according to the timestamps in their names."""
    with suppress(BackstayError, OSError):
        for file in sorted(file_status.glob(directory, "[0-9]*.db"), reverse=True):
            try:
                with open_direct(str(file)) as source:
                    saved = [json.loads(item.value) for item in source.items(Selection(b"/"))]
            except BackstayError, OSError, ValueError:
                continue
            yield file, saved


def replaced_versions(directory: Path) -> set[tuple[str, str]]:
    """Return the UID and `resourceVersion` of each object in the undo files in `directory`, except for CRDs."""
    return {
        (text(obj, "metadata", "uid"), text(obj, "metadata", "resourceVersion"))
        for _, saved in saved_objects(directory)
        for obj in saved
        # Skip CRDs, which may have been saved only to describe another object's type.
        if text(obj, "kind") != "CustomResourceDefinition"
    }
