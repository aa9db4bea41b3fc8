"""The files that a release puts on a host: Python, the locked dependencies and backstay, for one machine.

base/        the lower layer of the image (tools/image/root.py)
backstay/    the upper layer
whole/       both in one directory, which starts from anywhere (tools/image/archive.py): the archive and the packages
"""

import shutil
from dataclasses import dataclass
from pathlib import Path

from tools.image.archive import add_starters
from tools.image.root import make_backstay, make_base


@dataclass(frozen=True, slots=True)
class HostFiles:
    """The directories for one machine."""

    machine: str
    base: Path
    backstay: Path
    whole: Path


def make_files(place: Path, machine: str, wheel: Path, own: HostFiles | None) -> HostFiles:
    """Fill the new directory `place`. For another machine than this one, `own` has the Python that compiles the modules."""
    (place / "packages").mkdir(parents=True)
    made = HostFiles(machine, place / "base", place / "backstay", place / "whole")
    make_base(made.base, place / "packages", machine=machine, compiler=own.base if own else None)
    make_backstay(made.backstay, (own or made).base, wheel, machine=machine)
    for layer in (made.base, made.backstay):
        shutil.copytree(layer, made.whole, symlinks=True, dirs_exist_ok=True)
    add_starters(made.whole, machine)
    return made
