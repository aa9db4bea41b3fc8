"""The compilers of a release: one Rust and one gcc for both machines, from conda-forge, pinned and in the user's cache.

The gccs come with the headers of glibc 2.17, so the extension loads on every Linux of the last ten years.
"""

import hashlib
import os
import shutil
from pathlib import Path

from tools.peers.sources import FETCH_SECONDS, Unavailable, run
from tools.setup_environment import native_cache

RUST = "1.94.0"
"""The newest Rust for which conda-forge has an arm64 standard library. It has no Rust 1.100 for x86-64 either.

This is older than `rust-version` in native/Cargo.toml, so a release is built with `--ignore-rust-version`.
"""
PACKAGES = (
    f"rust={RUST}",
    f"rust-std-aarch64-unknown-linux-gnu={RUST}",
    "gcc_linux-64=15.2.0",
    "gcc_linux-aarch64=15.2.0",
    "sysroot_linux-64=2.17",
    "sysroot_linux-aarch64=2.17",
    "rpm-tools=4.20.1",
)
MACHINES = ("x86_64", "aarch64")
"""The machines that a release supports, with the names that the kernel uses."""
_COMPLETE = "backstay-complete"


def install_compilers() -> Path:
    """The directory of the programs; installs them if the list has changed since."""
    place = native_cache().parent / "release" / hashlib.sha256(" ".join(PACKAGES).encode()).hexdigest()[:12]
    if not (place / _COMPLETE).exists():
        if shutil.which("micromamba") is None:
            raise Unavailable("`micromamba` is not on this machine (the compilers of a release come from conda-forge)")
        shutil.rmtree(place, ignore_errors=True)
        place.parent.mkdir(parents=True, exist_ok=True)
        create = ["micromamba", "create", "--yes", "--quiet", "--prefix", str(place), "--channel", "conda-forge"]
        run([*create, *PACKAGES], place.parent, FETCH_SECONDS)
        for rules in place.glob("lib/gcc/*/*/specs"):  # they add this directory to the search path of every library
            rules.unlink()
        (place / _COMPLETE).touch()
    return place


def build_settings(compilers: Path, machine: str) -> dict[str, str]:
    """The variables with which `hatch_build.py` compiles the extension for `machine`.

    The library names no directory of this one. The compiled library is cached beside the compilers.
    """
    target = f"{machine}-unknown-linux-gnu"
    programs = compilers / "bin"
    cargo_home = os.environ.get("CARGO_HOME") or Path("~/.cargo").expanduser()
    settings = {
        "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
        "CARGO_BUILD_TARGET": target,
        "BACKSTAY_CARGO_OPTIONS": "--ignore-rust-version",
        "RUSTFLAGS": f"--remap-path-prefix={cargo_home}=cargo",
        "BACKSTAY_NATIVE_CACHE": os.environ.get("BACKSTAY_NATIVE_CACHE", str(compilers / "native")),
    }
    for each in MACHINES:  # programs that run during the build are linked too, for this machine
        gcc = str(programs / f"{each}-conda-linux-gnu-gcc")
        name = f"{each}_unknown_linux_gnu"
        settings[f"CARGO_TARGET_{name.upper()}_LINKER"] = gcc
        settings[f"CC_{name}"] = gcc
        settings[f"AR_{name}"] = f"{gcc}-ar"
    return settings
