"""The Python of the image and the packages. It comes from conda-forge, because Debian 12's is too old for backstay."""

import json
import shutil
from pathlib import Path

from tools.peers.sources import install_conda

VERSION = "3.15"
PYTHON = f"python{VERSION}"
PACKAGES = (
    f"python={VERSION}.*=*_cp{VERSION.replace('.', '')}",  # not the free-threaded build
    "bzip2",
    "libexpat",
    "liblzma",
    "libmpdec",
    "libuuid",
    "libzlib",
    "openssl",
    "zstd",
)
"""What the image takes of an environment with Python. The C library, libffi and GCC's libraries are Debian's."""
LIST = Path("usr/share/backstay/conda-forge.json")
"""The version of each of these packages."""
PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
_UNWANTED = (
    "__pycache__", "site-packages", "config-*", "test", "idlelib", "ensurepip", "pydoc_data", "turtledemo", "_test*", "xx*",
    "tkinter", "_tkinter.*", "sqlite3", "_sqlite3.*", "curses", "_curses*", "readline.*",  # the image lacks their libraries
)  # fmt: skip


def add_python(root: Path, scratch: Path, machine: str) -> None:
    """Put Python, its libraries and their licenses below `root`/usr."""
    environment = scratch / "python"
    install_conda(PACKAGES, environment, ["--platform", PLATFORMS[machine], "--relocate-prefix", "/usr"])
    usr = root / "usr"
    (usr / "bin").mkdir(exist_ok=True)
    shutil.copy(environment / "bin" / PYTHON, usr / "bin")
    shutil.copytree(environment / "lib" / PYTHON, usr / "lib" / PYTHON, ignore=shutil.ignore_patterns(*_UNWANTED))
    versions = {}
    for name in (each.partition("=")[0] for each in PACKAGES):
        (record,) = environment.glob(f"conda-meta/{name}-[0-9]*.json")
        package = json.loads(record.read_text("utf-8"))
        versions[name] = package["version"]
        for file in package["files"]:
            if Path(file).full_match("lib/*.so.*"):
                shutil.copy(environment / file, usr / file, follow_symlinks=False)
        shutil.copytree(Path(package["extracted_package_dir"], "info/licenses"), usr / "share/doc" / name)
    (root / LIST).write_text(json.dumps(versions, indent=1, sort_keys=True) + "\n")
