"""The program of another commit, with its own Rust extension, kept in the cache."""

import subprocess
import sys
import tempfile
from pathlib import Path

from bench.stores import cache_directory
from tools.commits import ROOT, export_commit


def name_of(commit: str) -> str:
    """The short name of a commit, or of the commit in a checkout."""
    if Path(commit, "src", "backstay").is_dir():
        return subprocess.check_output(["git", "-C", commit, "rev-parse", "--short", "HEAD"], text=True).strip()
    return commit


def install(commit: str) -> Path:
    """Build `commit`, unless the cache has it. Returns the directory for PYTHONPATH, which has no libraries.

    `commit` may also be the directory of a checkout whose extension is built.
    """
    if Path(commit, "src", "backstay").is_dir():
        return Path(commit, "src").resolve()
    name = subprocess.check_output(["git", "-C", ROOT, "rev-parse", f"{commit}^{{commit}}"], text=True).strip()
    target = cache_directory() / f"program-{name}"
    if not target.exists():
        with tempfile.TemporaryDirectory() as source:
            export_commit(name, Path(source))
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps"]
            subprocess.run([*pip, "--target", str(target), source], check=True)
    return target
