"""A test control plane with backups configured as in the README, including `backstay.toml`, the repository `near`, a
private key and a recovery kit.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from tests.support.hosts.kubelet import PKI, ControlPlane

_TOML = """
state_dir = "{place}/state"

[tiers.own]
like = "production"
{archive}

[repositories.near]
location = "{place}/near"
identity = "{place}/operator.key"

[clusters.payments]
endpoints = ["{endpoint}"]
cacert = "{pki}/etcd/ca.crt"
cert = "{pki}/apiserver-etcd-client.crt"
key = "{pki}/apiserver-etcd-client.key"
tier = "own"
repositories = ["near"]
"""


class ProtectedHost:
    """Runs backstay commands on a test control plane. `place` is the directory that contains the repository, keys and
    state directory.
    """

    def __init__(self, plane: ControlPlane, place: Path, capture: pytest.CaptureFixture[str] | None = None) -> None:
        self.plane, self.place, self._capture = plane, place, capture
        self.key, self.kit, self.near = place / "operator.key", place / "kit.txt", place / "near"
        self.config = place / "backstay.toml"
        self.environment = {"BACKSTAY_HOST_ROOT": str(plane.root), "PATH": "", "TMPDIR": str(place.parent)}
        self.out = self.err = ""

    def configure(self, *, archives: bool = True) -> None:
        """Write `backstay.toml` and create the repository if it does not exist."""
        self.place.mkdir(exist_ok=True)
        archive = 'archive = "7d"' if archives else ""
        self.config.write_text(
            _TOML.format(place=self.place, endpoint=self.plane.endpoint, pki=self.plane.path(PKI), archive=archive)
        )
        self.environment["BACKSTAY_CONFIG"] = str(self.config)
        if not self.near.exists():
            self.near.mkdir()
            assert self.run("init", "near", "--new-identity", self.key, "--recovery-kit", self.kit) == 0, self.err

    def run(self, *words: str | Path | int) -> int:
        """Run a command and return its exit status. If output is being captured, its stdout is stored in `out`, and its
        stderr is stored in `err` as a single line.
        """
        status = run([str(word) for word in words], self.environment)
        if self._capture is not None:
            said = self._capture.readouterr()
            self.out, self.err = said.out, " ".join(said.err.split())
        return int(status)

    def json(self, *words: str | Path | int) -> Any:
        """Run a command, assert that it succeeds and return its parsed JSON output."""
        assert self.run(*words, "-o", "json") == 0, self.err
        return json.loads(self.out)

    def plan(self, *words: str | Path | int) -> Any:
        """Run `recover --plan` and return the parsed plan."""
        return self.json("recover", "--plan", *words)
