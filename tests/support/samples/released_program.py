"""Runs an earlier backstay release from this repository's Git history, for upgrade tests.

    with ReleasedProgram("b7ff140b", directory, environment) as old:
        old("list", "/mnt/backups", "-o", "json")           # runs a command and returns its output
        with old.store("/var/lib/store") as endpoint: ...   # runs the release's embedded server

The release runs in one long-lived process, with this environment's libraries and without the Rust extension.
"""

import io
import json
import os
import subprocess
import sys
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import pytest

from backstay.runtime.machine import SANDBOX_VARIABLE
from tests.support.harness.peers import NOT_FOUND
from tests.support.harness.sandbox import REAL_HOME

ROOT = Path(__file__).parents[3]
RELEASES = (
    "1e60d5540",
    "0191edaa",
    "96b878ad",
    "888cf94b",
    "a9cc21ad",
    "8964bb91",
    "5e986bcf",
    "994594d4",
    "79c1ae57",
    "b7ff140b",
    "6084967",
)
"""The Git commits of the releases, newest first."""
_SANDBOX = f'__import__("os").environ.get("{SANDBOX_VARIABLE}", "")'
_DEFAULTS = {
    "*personal, SYSTEM)": f"*personal, Path({_SANDBOX} + str(SYSTEM)))",
    "return Path(SYSTEM_STATE)": f"return Path({_SANDBOX} + SYSTEM_STATE)",
    "return Path(_SYSTEM_STATE)": f"return Path({_SANDBOX} + _SYSTEM_STATE)",
    'ROOT") or "/")': f'ROOT") or {_SANDBOX} or "/")',
    'ROOT_VARIABLE) or "/")': f'ROOT_VARIABLE) or {_SANDBOX} or "/")',
    'Path("/var/tmp")': f'Path({_SANDBOX} or "/var/tmp")',
    "in discover().found": f'in discover(Path({_SANDBOX} or "/")).found',
    "if listens(options.endpoints[0]):": f"if not {_SANDBOX} and listens(options.endpoints[0]):",
}
# This script runs against the old release's source, so it uses that release's module names.
_PROGRAM = """
import contextlib, io, json, os, sys
try:
    from backstay.cli.app import run
except ImportError:
    from backstay.cli.main import run
from backstay.testing import Etcd

answers, store = os.fdopen(os.dup(1), "w"), None
for line in sys.stdin:
    kind, value = json.loads(line)
    out, err = io.TextIOWrapper(io.BytesIO(), write_through=True), io.StringIO()
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        if kind == "run":
            status = run(value, dict(os.environ))
        elif kind == "python":
            status = exec(value, {})
        elif kind == "serve":
            store = Etcd(value, in_process=True)
            status = store.__enter__().endpoint
        else:
            status = store.__exit__(None, None, None)
    print(json.dumps([status, out.buffer.getvalue().decode(), err.getvalue()]), file=answers, flush=True)
"""


def source_of(release: str, directory: Path) -> Path:
    """Extract the source code of `release` to `directory` and return its `src` directory. Releases without sandbox
    support are patched to use the test sandbox.
    """
    packed = subprocess.run(
        ["git", "-C", str(ROOT), "archive", release, "src"],
        env=os.environ | REAL_HOME,
        capture_output=True,
        check=False,
    )
    if packed.returncode:
        pytest.skip(f"{NOT_FOUND}the history of the source code, which has release {release}")
    with tarfile.open(fileobj=io.BytesIO(packed.stdout)) as archive:
        archive.extractall(directory)
    if not (directory / "src/backstay/runtime/machine.py").exists():
        _confine_to_sandbox(directory / "src")
    return directory / "src"


def _confine_to_sandbox(source: Path) -> None:
    """Patch a release's default paths to use the test sandbox.

    Releases before 0.8.0 have no sandbox support and would otherwise use this machine's configuration, state and etcd.
    """
    for file in source.rglob("*.py"):
        text = original = file.read_text()
        for default, replacement in _DEFAULTS.items():
            text = text.replace(default, replacement)
        if text != original:
            file.write_text(text)


class ReleasedProgram:
    """A long-lived process that runs the commands of an earlier backstay release."""

    def __init__(self, release: str, directory: Path, environment: Mapping[str, str]) -> None:
        self.err = ""
        """The standard error output of the last command."""
        settings = {**os.environ, **environment, "PYTHONPATH": str(source_of(release, directory))}
        self._process = subprocess.Popen(
            [sys.executable, "-c", _PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=settings, text=True
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._process.kill()
        self._process.communicate()

    def __call__(self, *words: object, status: int = 0) -> str:
        """Run a command, assert that it exits with `status` and return its standard output."""
        found, printed, self.err = self._ask("run", [str(each) for each in words])
        assert found == status, f"{words[0]}: {printed}{self.err}"
        return str(printed)

    def execute(self, code: str) -> None:
        """Run Python code in the release's process, for example to set its clock."""
        self._ask("python", code)

    @contextmanager
    def store(self, directory: Path) -> Iterator[str]:
        """Run the release's embedded server on `directory` during the block, and yield its endpoint."""
        endpoint, _, _ = self._ask("serve", str(directory))
        try:
            yield endpoint
        finally:
            self._ask("stop", None)

    def _ask(self, kind: str, value: object) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(json.dumps([kind, value]) + "\n")
        self._process.stdin.flush()
        return json.loads(self._process.stdout.readline())
