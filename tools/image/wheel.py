"""The wheel of this tree, as the image and the archive take it."""

import os
import sys
from collections.abc import Mapping
from pathlib import Path

from tools.image.root import ROOT, run
from tools.setup_environment import native_cache

_EPOCH = "1767225600"
"""2026-01-01; a release sets SOURCE_DATE_EPOCH to the time of its commit."""


def epoch() -> int:
    """The time of every file that is packed, in seconds since 1970."""
    return int(os.environ.get("SOURCE_DATE_EPOCH", _EPOCH))


def build_wheel(directory: Path, settings: Mapping[str, str] | None = None) -> Path:
    """Build it into `directory`. `settings` are variables for its Rust extension (tools/release/compilers.py)."""
    environment = os.environ | {"SOURCE_DATE_EPOCH": str(epoch()), "BACKSTAY_NATIVE_CACHE": str(native_cache())}
    environment |= settings or {}
    before = set(directory.glob("*.whl"))
    command = [sys.executable, "-m", "build", "--no-isolation", "--wheel", "--outdir", str(directory), str(ROOT)]
    run(command, environment)
    (wheel,) = set(directory.glob("*.whl")) - before
    return wheel
