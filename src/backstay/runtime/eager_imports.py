"""Resolves lazy imports in advance, for processes that must not depend on a later import.

A service may outlive a package upgrade, and a recovery may run while the disk is failing. In both cases a module that is imported
later could be unreadable or belong to another release.
"""

import importlib
import importlib.util
import sys

_LOADED_WHEN_CONFIGURED = (
    "backstay.blobs.azure",
    "backstay.blobs.gcs",
    "backstay.blobs.object_store",
    "backstay.blobs.s3",
    "backstay.blobs.sftp",
    "backstay.client",
    "backstay.crypto.key_services.",
    "backstay.crypto.kms",
    "backstay.etcd.asynchronous",
    "backstay.lab",
    "backstay.library",
    "backstay.server",
)
"""Modules with large or optional dependencies, which are not preloaded. A process that needs one imports it on first use."""


def resolve_lazy_imports(package: str = "backstay") -> None:
    """Import the modules in `package` that loaded modules import lazily, directly or through other modules. Modules
    listed in `_LOADED_WHEN_CONFIGURED` are skipped.
    """
    seen: set[str] = set()
    while pending := sorted(sys.lazy_modules - seen):
        seen.update(pending)
        for name in pending:
            if name.startswith(f"{package}.") and not name.startswith(_LOADED_WHEN_CONFIGURED) and _is_module(name):
                importlib.import_module(name)


def _is_module(name: str) -> bool:
    """Check whether `name` is a module, because `sys.lazy_modules` also lists the names that are imported from modules."""
    parent = importlib.import_module(name.rpartition(".")[0])
    return hasattr(parent, "__path__") and importlib.util.find_spec(name) is not None
