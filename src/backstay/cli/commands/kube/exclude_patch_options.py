"""The options --exclude and --patch of `kube restore` and `kube export`."""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from pathlib import Path
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.cli.commands.kube.resource_arguments import chosen, not_found, parts_of

if TYPE_CHECKING:
    from backstay.kube.excluded import Excluded
    from backstay.kube.objects import Objects
    from backstay.kube.patches.patch_file import Patch
    from backstay.kube.resources import Resource

exclude_option = click.option(
    "--exclude",
    multiple=True,
    metavar="TYPE[/NAME]",
    help="Leave out a type, an object, or namespace/NAME with its objects; may be repeated.",
)
patch_option = click.option(
    "--patch",
    "patch_files",
    multiple=True,
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Change objects with the JSON patches or merge patches in this file, written like kustomize's `patches`.",
)


def patches_of(files: Sequence[Path]) -> tuple[Patch, ...]:
    """The patches of all files. Raises `PATCH_INVALID`."""
    from backstay.kube.patches.patch_file import read_patches

    return tuple(patch for file in files for patch in read_patches(file))


def excluded_by(
    words: Sequence[str],
    objects: Objects,
    namespace: str | None,
    is_in_cluster: Callable[[Resource, str], bool] = lambda resource, name: False,
) -> Excluded:
    """Parse the words of --exclude. Raises `USAGE`, `RESOURCE_UNKNOWN` and `OBJECT_NOT_FOUND`: a typo would exclude nothing."""
    from backstay.kube.excluded import Excluded
    from backstay.kube.objects import Choice

    names = set()
    for word in (part for argument in words for part in parts_of(argument) or [argument]):
        kind, slash, name = word.partition("/")
        if not kind.strip(",") or (slash and not name) or "/" in name:
            raise errors.USAGE.error(
                f"{word!r} does not have the form TYPE or TYPE/NAME",
                where="--exclude",
                next_step="write a type or an object as for kubectl: secrets, configmap/app, namespace/test",
            )
        for resource in (objects.find(kind),) if name else chosen((kind,), objects, None).resources:
            if name and not any(objects.heads(Choice(resource, None, name))) and not is_in_cluster(resource, name):
                raise not_found(resource, name, None, objects)
            names.add((resource.group_resource, name))
    if namespace and ("namespaces", namespace) in names:
        raise errors.USAGE.error(f"the namespace {namespace} is both selected and excluded", where="--exclude")
    return Excluded(frozenset(names))


def refuse_excluded(excluded: Excluded, objects: Objects, resources: Sequence[Resource], keys: Set[bytes]) -> None:
    """Raise `USAGE` if the user has asked for a type or an object by name, and has also excluded it."""
    identities = filter(None, map(objects.layout.identify, sorted(keys)))
    both = [str(identity) for identity in identities if excluded.has(identity)]
    if resources and all((resource.group_resource, "") in excluded.names for resource in resources):
        both.append(f"the type {resources[0].group_resource}")
    if both:
        raise errors.USAGE.error(f"{both[0]} is both selected and excluded", where="--exclude")
