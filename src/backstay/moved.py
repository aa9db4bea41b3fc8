"""Public names that have moved to another module. Importing them from the old module still works, with a warning.

`MOVED` lists single names, and `RENAMED` whole packages. If the old package no longer exists, `_Vacated` provides it. If it still
exists, it contains `__getattr__ = names_of(__name__)`. `REGROUPED` lists packages that have moved with all their submodules.
"""

from __future__ import annotations

import importlib
import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

MOVED: Mapping[str, Mapping[str, str]] = {
    "backstay.recover.distributions": {
        "Joining": "backstay.recover.distributions.JoinProcedure",
        "joining": "backstay.recover.distributions.plan_join",
    },
    "backstay.server.grpcio": {
        "CallOptions": "backstay.server.calls.options.CallOptions",
        "GrpcTransport": "backstay.server.grpcio.transport.GrpcTransport",
        "Identity": "backstay.server.identity.MemberIdentity",
        "Listener": "backstay.server.listeners.listener.Listener",
        "TransportOptions": "backstay.server.store_server.ServerOptions",
    },
    "backstay.server.native": {"NativeDoors": "backstay.server.native.frontend.NativeFrontend"},
    "backstay.server.settings": {
        "KeepaliveSettings": "backstay.server.calls.options.CallOptions",
        "Kind": "backstay.server.settings.FlagType",
    },
    "backstay.sources": {"open_source": "backstay.resolve.deprecated.open_source"},
    "backstay.sources.repository": {"open_location": "backstay.resolve.deprecated.open_location"},
    "backstay.sources.objects": {
        name: f"backstay.kube.objects.{name}" for name in ("Choice", "Objects", "Past", "Settings", "open_objects")
    },
}
"""For each old package: the names that it had, and the present place of each name."""
RENAMED: Mapping[str, str] = {
    "backstay.backup.archive.base_backup": "backstay.backups.archive.service",
    "backstay.cluster.host": "backstay.host",
    "backstay.etcd.discovery": "backstay.host.discovery",
    "backstay.jobs.recover": "backstay.recover",
    "backstay.jobs.recover.join": "backstay.recover.join",
    "backstay.kube.exporting": "backstay.kube.export",
    "backstay.kube.printing.jsonpath": "backstay.kube.printers.jsonpath",
    "backstay.store.leasing": "backstay.store.lessor",
    "backstay.store.sealing": "backstay.store.encryption",
    "backstay.store.watching": "backstay.store.watch",
    # Scripts that list the commands and the error codes of a release import these two.
    "backstay.cli.learn.explain": "backstay.cli.commands.explain.command",
    "backstay.cli.main": "backstay.cli.app",
    # A server that was started before an upgrade passes these two to the process that builds its checkpoints.
    "backstay.kube.encryption.sealing": "backstay.kube.encryption.store_encryption",
    "backstay.store.sealing.key_file": "backstay.store.encryption.key_file",
}
"""For each old package or module: the one that has all its names now."""
GONE = frozenset(
    {*RENAMED, "backstay.cli.learn", "backstay.jobs", "backstay.kube.printing", "backstay.sources.objects"}
)
"""The packages in the tables that no longer exist, and their parents that no longer exist."""
REGROUPED: Mapping[str, str] = {
    "backstay.agent": "backstay.backups.agent",
    "backstay.backup": "backstay.backups.create",
    "backstay.backup.archive": "backstay.backups.archive",
    "backstay.backup.companions": "backstay.backups.companions",
    "backstay.backup.folder": "backstay.backups.folder",
    "backstay.copy": "backstay.backups.copy",
    "backstay.deploy": "backstay.backups.deploy",
    "backstay.repair": "backstay.backups.repair",
    "backstay.restore": "backstay.backups.restore",
    "backstay.retention": "backstay.backups.retention",
    "backstay.rotate": "backstay.backups.plain",
}
"""For each old package: the one that has its submodules now. These packages had no names of their own."""


def names_of(package: str) -> Callable[[str], Any]:
    """A `__getattr__` for a module from which names have moved."""

    def moved(name: str) -> Any:
        now = MOVED.get(package, {}).get(name)
        if package in RENAMED and name == "__all__":
            return getattr(importlib.import_module(RENAMED[package]), name)
        if package in RENAMED and not name.startswith("_") and f"{package}.{name}" not in GONE:
            now = f"{RENAMED[package]}.{name}"
        if now is None:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        home, _, name_now = now.rpartition(".")
        found = getattr(importlib.import_module(home), name_now)
        warnings.warn(f"{package}.{name} has moved: use {now}", DeprecationWarning, stacklevel=2)
        return found

    return moved


class _Vacated:
    """Finds and loads packages that no longer exist.

    It must be Python's first finder: if an empty folder of the old package is left over, other finders would import that folder.
    """

    def find_spec(  # used by: import
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in GONE or name in REGROUPED or name.rpartition(".")[0] in REGROUPED:
            return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type] # needs no base class
        return None

    def create_module(self, spec: ModuleSpec) -> None:  # used by: import
        """Use the default module type."""

    def exec_module(self, module: ModuleType) -> None:  # used by: import
        name = module.__name__
        if name in GONE:
            vars(module)["__getattr__"] = names_of(name)
        elif name not in REGROUPED:
            package, _, submodule = name.rpartition(".")
            now = f"{REGROUPED[package]}.{submodule}"
            sys.modules[name] = importlib.import_module(now)  # Python imports whatever a loader leaves here
            warnings.warn(f"{name} has moved: use {now}", DeprecationWarning, stacklevel=2)


sys.meta_path.insert(0, _Vacated())
