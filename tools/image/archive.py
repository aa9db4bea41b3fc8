"""One archive that runs on every Linux with a shell: backstay with its own Python, C library and loader. `tools/release` packs it.

    backstay-VERSION-linux-amd64/
        backstay            what people start, also through a link: a script for `sh`
        usr/bin/python      the same for Python; backstay's own child processes come through it
        usr/, lib/, etc/    the files of the image (`root.py`)

For the host at 18:30 whose Python is old, or not there, and that reaches no registry. The C library's own loader is started by
name, so the host's may be older than ours.
"""

import os
import shutil
from pathlib import Path

import backstay
from tools.image.layout import packed_tree
from tools.image.python import PYTHON
from tools.image.root import (
    ARCHITECTURES,
    LIBRARIES,
    OWN_MACHINE,
    PROGRAM,
)
from tools.image.wheel import epoch

_START = Path("usr/lib/backstay/start.py")
_PROGRAM = """#!/bin/sh
# backstay with its own Python and C library: this host needs nothing but a shell.
here=$(dirname "$(readlink -f "$0")")
exec "$here/usr/bin/python" -I "$here/{start}" "$@"
"""
_PYTHON = """#!/bin/sh
here=$(dirname "$(readlink -f "$0")")/../..
exec "$here/{loader}" --inhibit-cache --argv0 "$0" --library-path "{libraries}" "$here/usr/bin/{python}" "$@"
"""
_MAIN = '''"""Starts backstay out of its archive."""

import os
import sys

HERE = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", "..", ".."))
AUTHORITIES = (
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
    os.path.join(HERE, "etc/ssl/certs/ca-certificates.crt"),
)

sys.argv[0] = os.path.join(HERE, "backstay")
# Our OpenSSL looks only where the image has them; the host's own authorities come first.
os.environ.setdefault("SSL_CERT_FILE", next(path for path in AUTHORITIES if os.path.exists(path)))

from backstay.__main__ import main

sys.exit(main())
'''


def add_starters(root: Path, machine: str = OWN_MACHINE) -> None:
    """Make the unpacked image in `root` start from wherever it lies, on a host that has another C library."""
    (root / PROGRAM).unlink()  # it starts the Python in /usr/bin of the image
    for unused in ("dev", "proc", "run", "sys", "tmp", "root", "var"):
        shutil.rmtree(root / unused, ignore_errors=True)
    (loader,) = root.glob(f"{LIBRARIES[0].format(machine)}/ld-linux-*.so.*")
    libraries = ":".join(f"$here/{each.format(machine)}" for each in LIBRARIES)
    _write(root / _START, _MAIN)
    _write(root / "backstay", _PROGRAM.format(start=_START), mode=0o755)
    python = _PYTHON.format(loader=loader.relative_to(root), libraries=libraries, python=PYTHON)
    _write(root / "usr/bin/python", python, mode=0o755)


def write_archive(target: Path, tree: Path, machine: str) -> None:
    """Pack `tree` into the directory `target`."""
    name = f"backstay-{backstay.__version__}-linux-{ARCHITECTURES[machine]}"
    (target / f"{name}.tar.gz").write_bytes(packed_tree(tree, epoch(), below=name)[1])


def _write(path: Path, text: str, *, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    os.chmod(path, mode)
