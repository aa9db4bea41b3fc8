"""The --exclude and --patch options shared by `kube restore` and `kube export`."""

from collections.abc import Sequence
from pathlib import Path

import click

lazy from backstay.kube.patches.patch_file import Patch, read_patches

exclude_option = click.option(
    "--exclude",
    multiple=True,
    metavar="TYPE[/NAME]",
    help="Skip a resource type, an object, or a namespace and its contents (namespace/NAME); may be repeated.",
)
patch_option = click.option(
    "--patch",
    "patch_files",
    multiple=True,
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Modify objects with the JSON patches or merge patches in this file, which uses the format of kustomize's "
    "`patches` field.",
)


def patches_of(files: Sequence[Path]) -> tuple[Patch, ...]:
    """Read the patches from all of the given files. Raise `PatchInvalid` if a patch is invalid."""
    return tuple(patch for file in files for patch in read_patches(file))
