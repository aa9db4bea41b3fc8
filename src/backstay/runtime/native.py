"""The only access to the Rust extension `backstay._native`: whether it is available, and if not, why.

    if native.absent is None:
        return native.extension.LogWriter(...)
    ...the same in Python

Everything in the extension also exists in Python. `BACKSTAY_NATIVE=0` turns the extension off.
"""

import importlib
import os
lazy from importlib import resources

lazy from backstay import _native as extension

__all__ = ["IMPLEMENTATION", "SWITCH", "absent", "extension", "slowness_note"]

SWITCH = "BACKSTAY_NATIVE"
"""The environment variable that turns the extension off if it is `0`, at run time or during the installation."""
_NOTE = "native_absent.txt"
"""A file that explains why an installation has no extension (hatch_build.py writes it)."""


def _load() -> str | None:
    """Load the extension; returns None, or the reason why it is not available."""
    if os.environ.get(SWITCH) == "0":
        return f"the extension is disabled by {SWITCH}=0"
    try:
        globals()["extension"] = importlib.import_module("backstay._native")
    except ModuleNotFoundError:
        try:
            return (resources.files("backstay") / _NOTE).read_text("utf-8").strip()
        except FileNotFoundError:
            return "backstay was installed without the extension"
    except (ImportError, SystemError) as problem:  # built for another machine, C library or kind of Python
        return f"the extension failed to load: {problem}"
    return None


absent = _load()
"""Why the Python code is used; None if the extension is available. Check it before each use of `extension`."""
IMPLEMENTATION = "python" if absent else "native"
"""The implementation in use, `python` or `native`."""


def slowness_note() -> str:
    """What the missing extension costs, and how to get it. Empty if it runs, or if the user has turned it off."""
    if absent is None or os.environ.get(SWITCH) == "0":
        return ""
    return (
        "the Rust extension is not installed. Without it, backups and restores take about twice as long, and the "
        "embedded server is about ten times slower than etcd. To build the extension, install Rust 1.100 or later "
        "and reinstall backstay"
    )
