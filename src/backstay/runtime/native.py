"""Load the Rust extension `backstay._native` and report why it is unavailable if it cannot be loaded.

All access to the extension goes through this module:

    if native.absent is None:
        return native.extension.LogWriter(...)
    ...the Python implementation

Everything in the extension also has a Python implementation. `BACKSTAY_NATIVE=0` disables the extension.
"""

import importlib
import os
lazy from importlib import resources

lazy from backstay import _native as extension

__all__ = ["IMPLEMENTATION", "SWITCH", "absent", "extension", "slowness_note"]

SWITCH = "BACKSTAY_NATIVE"
"""The environment variable that disables the Rust extension when set to `0`, at run time or during installation."""
_NOTE = "native_absent.txt"
"""A file written by hatch_build.py that explains why the Rust extension was not installed."""


def _load() -> str | None:
    """Load the Rust extension. Return None on success, or the reason why it is unavailable."""
    if os.environ.get(SWITCH) == "0":
        return f"the extension is disabled by {SWITCH}=0"
    try:
        globals()["extension"] = importlib.import_module("backstay._native")
    except ModuleNotFoundError:
        try:
            return (resources.files("backstay") / _NOTE).read_text("utf-8").strip()
        except FileNotFoundError:
            return "backstay was installed without the extension"
    except (ImportError, SystemError) as problem:
        # The extension was built for a different machine, C library or Python variant.
        return f"the extension failed to load: {problem}"
    return None


absent = _load()
"""The reason why the Rust extension is unavailable, or None if it is loaded. Check this before each use of `extension`."""
IMPLEMENTATION = "python" if absent else "native"
"""The implementation in use, `python` or `native`."""


def slowness_note() -> str:
    """Return a note on the performance impact of the missing Rust extension and how to install it.

    The note is empty if the extension is loaded or the user has disabled it.
    """
    if absent is None or os.environ.get(SWITCH) == "0":
        return ""
    return (
        "the Rust extension is not installed. Without it, backups and restores take about twice as long, and the "
        "embedded server is about ten times slower than etcd. To build the extension, install Rust 1.100 or later "
        "and reinstall backstay"
    )
