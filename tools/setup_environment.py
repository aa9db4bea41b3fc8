"""Make the project's own virtual environment, with the locked dependencies and the project itself in editable form.

Every `make` target calls this first. Standard library only, for it runs on a bare machine. A stamp in the environment
holds the hashes of all that went into it: of the dependencies, and of the project's own build with its Rust extension. What
agrees is not done again, and nothing is said. What cargo compiled is kept for all clones, in the
user's cache directory.

    python3 tools/setup_environment.py [--directory .venv] [--python python3.15] [--lock requirements/dev.lock ...]
"""

from __future__ import annotations

import argparse
import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
OLDEST_PYTHON = (3, 15)
STAMP = "backstay-stamp"
ABSENT = ROOT / "src" / "backstay" / "native_absent.txt"
"""Where an editable installation without the Rust extension says why."""


class SetupFailed(Exception):
    """The environment cannot be made; the message names the next step."""


def main(arguments: list[str]) -> int:
    """Make or complete one environment; returns the exit status."""
    if sys.version_info < OLDEST_PYTHON:
        sys.stderr.write(f"setup: Python 3.15 or newer is needed, not {sys.version.split()[0]}: make PYTHON=...\n")
        return 2
    parser = argparse.ArgumentParser(description="Make the project's virtual environment.")
    parser.add_argument("--directory", default=".venv", help="where, below the project")
    parser.add_argument("--python", default=sys.executable, help="the interpreter it is made with")
    parser.add_argument("--lock", action="append", help="a lock file; several are installed in turn")
    parser.add_argument("--only-dependencies", action="store_true", help="leave the project itself out")
    options = parser.parse_args(arguments)
    locks = [ROOT / lock for lock in options.lock or ["requirements/dev.lock"]]
    try:
        make(ROOT / options.directory, options.python, locks, only_dependencies=options.only_dependencies)
    except SetupFailed as failure:
        sys.stderr.write(f"setup: {failure}\n")
        return 1
    return 0


def make(directory: Path, python: str, locks: list[Path], *, only_dependencies: bool = False) -> None:
    """Bring `directory` to what the locks and pyproject.toml say. A second caller waits for the first."""
    descriptor = os.open(ROOT / f"{directory.name}.lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        version = version_of(python)
        dependencies = fingerprint(version, [*locks, ROOT / "pyproject.toml", Path(__file__)])
        project = "none"
        if not only_dependencies:
            project = fingerprint(f"{shutil.which('cargo')} {os.environ.get('BACKSTAY_NATIVE')}", build_sources())
        stamp = directory / STAMP
        done = stamp.read_text(encoding="utf-8").split() if stamp.is_file() else []
        inside = str(directory / "bin" / "python")
        if done == [dependencies, project] and Path(inside).exists():
            return
        begun = time.monotonic()
        pip = [inside, "-m", "pip", "--quiet", "--disable-pip-version-check", "--no-input", "install", "--no-compile"]
        if done[:1] != [dependencies] or not Path(inside).exists():
            say(f"setup: making {directory.name}, or bringing it up to date (up to a minute; only inside the project)")
            if not has_pip(inside) or version_of(inside) != version:
                create(directory, python)
            stamp.unlink(missing_ok=True)
            for lock in locks:
                say(f"setup: installing {lock.relative_to(ROOT)}")
                advice = "check that a Python package registry is reachable"
                run([*pip, "--require-hashes", "--no-deps", "-r", str(lock)], advice)
        if not only_dependencies:
            install_project(pip)
        stamp.write_text(f"{dependencies}\n{project}\n", encoding="utf-8")
        say(f"setup: {directory.name} is ready after {time.monotonic() - begun:.0f} s")
    finally:
        os.close(descriptor)


def install_project(pip: list[str]) -> None:
    """The project itself in editable form, with its Rust extension where cargo is there."""
    if shutil.which("cargo"):
        say("setup: compiling the Rust extension (up to two minutes the first time)")
    run(
        [*pip, "--no-deps", "--no-build-isolation", "--editable", str(ROOT)],
        "the project's own pyproject.toml or README.md may be at fault",
        os.environ | {"BACKSTAY_NATIVE_CACHE": str(native_cache())},
    )
    if ABSENT.is_file():
        say(f"setup: without the Rust extension, everything runs in Python: {ABSENT.read_text('utf-8').strip()}")


def version_of(python: str) -> str:
    """The full version of an interpreter; not its path, for one interpreter has several."""
    try:
        return subprocess.run(
            [python, "-c", "import sys; sys.stdout.write(sys.version)"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=True,
        ).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise SetupFailed(f"`{python}` does not run: {error}") from error


def has_pip(python: str) -> bool:
    """Whether an environment's interpreter is there and has pip: an unfinished environment has not."""
    try:
        return subprocess.run([python, "-c", "import pip"], capture_output=True, check=False).returncode == 0
    except OSError:
        return False


def fingerprint(what: str, files: list[Path]) -> str:
    """One hash of everything that decides what is made."""
    digest = hashlib.sha256(f"{what}\n{ROOT}\n".encode())
    for path in files:
        try:
            digest.update(path.read_bytes())
        except OSError as error:
            raise SetupFailed(f"{path.name} cannot be read: {error.strerror}") from error
    return digest.hexdigest()


def build_sources() -> list[Path]:
    """What the project's own build reads, besides pyproject.toml."""
    crate = ROOT / "native"
    return [
        ROOT / "hatch_build.py",
        *sorted(crate.glob("Cargo.*")),
        *crate.glob(".cargo/*"),
        *sorted(crate.glob("src/**/*.rs")),
    ]


def native_cache() -> Path:
    """Where all clones keep what cargo compiled (hatch_build.py)."""
    return Path(os.environ.get("XDG_CACHE_HOME") or "~/.cache").expanduser() / "backstay" / "native"


def create(directory: Path, python: str) -> None:
    """An empty environment with pip in it; by `venv`, or by virtualenv where Debian has taken venv apart."""
    if directory.exists():
        shutil.rmtree(directory)
    whole = subprocess.run([python, "-c", "import ensurepip, venv"], capture_output=True, check=False)
    if whole.returncode == 0:
        run([python, "-m", "venv", str(directory)], "`python3 -m venv` must work; on Debian: apt install python3-venv")
        return
    say("setup: this Python has no ensurepip (Debian ships it in python3-venv); trying virtualenv instead")
    with tempfile.TemporaryDirectory(prefix="backstay-setup-") as scratch:
        advice = "install Debian's python3-venv, or pip, and run this again"
        run([python, "-m", "pip", "install", "--quiet", "--target", scratch, "virtualenv"], advice)
        environment = {**os.environ, "PYTHONPATH": scratch}
        run([python, "-m", "virtualenv", "--quiet", str(directory)], advice, environment)


def run(command: list[str], advice: str, environment: dict[str, str] | None = None) -> None:
    """Run one step; its own words are shown only when it fails."""
    done = subprocess.run(
        command,
        cwd=ROOT,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
    )
    if done.returncode != 0:
        sys.stderr.write(done.stdout)
        raise SetupFailed(f"`{' '.join(command[1:4])} ...` failed with status {done.returncode}: {advice}")


def say(line: str) -> None:
    """One line for the person who waits."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
