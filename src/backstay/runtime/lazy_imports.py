"""Imports the names of a package on first use, so that a short command loads only what it needs.

    _HOMES = {"Grown": "grown", "build": "building"}    # by name: the module that defines it
    __getattr__ = lazy_names(__name__, _HOMES)

A module in the package must not have one of these names itself. Otherwise, when Python loads the module, the name would stand for
the module.
"""

import sys
from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any


def lazy_names(package: str, homes: Mapping[str, str]) -> Callable[[str], Any]:
    """A `__getattr__` for `package`; `homes` maps each name to the module that defines it."""

    def find(name: str) -> Any:
        home = homes.get(name)
        if home is None:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        found = getattr(import_module(f"{package}.{home}"), name)
        setattr(sys.modules[package], name, found)
        return found

    return find
