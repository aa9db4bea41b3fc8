"""The proof for each file of a release after its installation: it saves a running etcd, verifies the snapshot, and restores it."""

import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.support.etcd.etcd_process import EtcdProcess
from tools.image.root import ARCHITECTURES, OWN_MACHINE

Run = Callable[..., str]
"""Runs `backstay` with some words in a directory of its own, and gives what it prints."""


@dataclass(frozen=True, slots=True)
class Release:
    """The directory of a version."""

    directory: Path

    @property
    def version(self) -> str:
        """The name of the directory."""
        return self.directory.name

    def file(self, pattern: str) -> Path:
        """The one file for this machine. In the pattern, `MACHINE` and `DEBIAN` stand for its names."""
        machine = {"MACHINE": OWN_MACHINE, "DEBIAN": ARCHITECTURES.get(OWN_MACHINE, OWN_MACHINE)}
        for word, name in machine.items():
            pattern = pattern.replace(word, name)
        (path,) = self.directory.glob(pattern)
        return path


def saves_verifies_and_restores(backstay: Run, directory: Path, etcd: EtcdProcess, version: str) -> None:
    """`directory` is where the commands run, as this process sees it. A real etcd starts on what was restored."""
    answer = json.loads(backstay("version", "-o", "json"))
    assert (answer["version"], answer["implementation"]) == (version, "native")
    assert "checks passed" in backstay("snapshot", "save", "saved.db", "--endpoints", etcd.endpoint, "-v")
    assert "Level:    coherent" in backstay("snapshot", "verify", "saved.db")
    assert "HashKV" in backstay("snapshot", "restore", "saved.db", "--data-dir", "restored")
    for path in (directory / "restored", *(directory / "restored").rglob("*")):
        os.chown(path, os.getuid(), os.getgid())
    with EtcdProcess(etcd.peer, directory / "restored") as again:
        assert again.etcdctl("get", "color", "--print-value-only").stdout.strip() == "blue"
