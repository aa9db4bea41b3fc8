"""Generates golden data: a repository with a change archive, its host's state and an encrypted embedded server. See
tests/data/repository/README.md.

    python -m tests.support.samples.golden_archive DIRECTORY [--rotate]

Run this with the release whose output is to be recorded. `--rotate` rotates the host's signing key at the end.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from backstay.etcd import Client
from backstay.testing import Etcd
from tests.support.server.encrypted_store import CHANGED, change_key, hearing_hangups, until_logged

WAIT_SECONDS = 120
LEASE_SECONDS = 7200


class Host:
    """Runs the commands of the backstay release being recorded."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.place, self.key = directory, directory / "place", directory / "operator.key"
        self._environment = os.environ | {"BACKSTAY_STATE_DIR": str(directory / "state")}

    def start(self, *arguments: object) -> subprocess.Popen[bytes]:
        """Start a backstay command with JSON output."""
        words = [sys.executable, "-m", "backstay", *map(str, arguments), "-o", "json", "--quiet"]
        return subprocess.Popen(words, env=self._environment, stdout=subprocess.PIPE)

    def run(self, *arguments: object, may_refuse: bool = False) -> Any:
        """Run a backstay command and return its JSON output, or None if it fails and `may_refuse` is true."""
        process = self.start(*arguments)
        printed, _ = process.communicate()
        if process.returncode and not may_refuse:
            raise SystemExit(f"{arguments} failed")
        return None if process.returncode else json.loads(printed)

    def restored_revision(self, at: str) -> int | None:
        """Restore with `--at` and return the restored revision, or None if the restore fails."""
        target = self.directory / "restored.db"
        if self.run("restore", self.place, "--at", at, "--to", target, "-i", self.key, may_refuse=True) is None:
            return None
        revision = int(self.run("snapshot", "status", target)["revision"])
        target.unlink()
        return revision

    @contextmanager
    def archiving(self, etcd: Etcd, writer: Writer) -> Iterator[None]:
        """Run `backstay archive` during the block. The block starts once the archiver has written two empty batches. On
        exit, the archiver is stopped after all writes have been archived.
        """
        before = self._batches()
        process = self.start("archive", self.place, "--endpoints", etcd.endpoint, "--scale", "4")
        try:
            _until(lambda: self._batches() >= before + 2)
            yield
            _until(lambda: self.restored_revision(str(writer.revision)) is not None)
        finally:
            process.terminate()
            process.wait()

    def _batches(self) -> int:
        return sum(path.is_file() for path in self.place.glob("runs/*/log/**/*"))


class Writer:
    """Writes to a server and records its contents after every revision."""

    def __init__(self, client: Client) -> None:
        self._client, self.revision = client, 0
        self.contents: dict[int, dict[str, str]] = {}

    def write_round(self, name: str) -> None:
        """Write five revisions over three seconds, including a key with a lease, updates and a deletion."""
        kv, lease = self._client.kv, self._client.lease.grant(LEASE_SECONDS).lease_id
        for write in (
            lambda: kv.put(f"/leased/{name}".encode(), name.encode(), lease=lease),
            lambda: kv.put(b"/counter", f"{name} 1".encode()),
            lambda: kv.put(f"/short/{name}".encode(), b"soon gone"),
            lambda: kv.put(b"/counter", f"{name} 2".encode()),
            lambda: kv.delete_range(b"/short/", range_end=b"/short0"),
        ):
            write()
            found = kv.range(b"/", range_end=b"0")
            self.revision = int(found.header.revision)
            self.contents[self.revision] = {item.key.decode(): item.value.decode() for item in found.items}
            time.sleep(0.6)


def write_archive(directory: Path, *, rotates: bool) -> dict[str, Any]:
    """Create three backups and a change archive. Return the expected contents at each revision and the revision at each second."""
    host = Host(directory)
    host.place.mkdir()
    host.run(
        "init", host.place, "--new-identity", host.key, "--recovery-kit", directory / "kit.txt", "--writer", "host"
    )
    with Etcd() as etcd, etcd.client() as client:
        writer, backup = Writer(client), ("backup", host.place, "--endpoints", etcd.endpoint)
        writer.write_round("first")
        begin = int(time.time())
        with host.archiving(etcd, writer):
            writer.write_round("compacted")
            client.kv.compact(writer.revision - 1)
            writer.write_round("taken-over")
            host.run(*backup)
            writer.write_round("left")
        writer.write_round("unarchived")
        client.kv.compact(writer.revision - 1)
        host.run(*backup)
        with host.archiving(etcd, writer):
            writer.write_round("last")
        end = int(time.time())
        etcd.snapshot(directory / "last.db")
    if rotates:
        host.run("recipient", "rotate", host.place, "--root-key", directory / "kit.txt", "--writer-key")
    times = [f"{datetime.fromtimestamp(second, UTC):%Y-%m-%dT%H:%M:%S}" for second in range(begin, end + 1)]
    return {
        "backups": [point["revision"] for point in host.run("list", host.place, "-i", host.key)],
        "revisions": {at: found for at, found in writer.contents.items() if host.restored_revision(str(at)) == at},
        "seconds": {at: revision for at in times if (revision := host.restored_revision(at))},
    }


def write_encrypted_store(directory: Path) -> dict[int, dict[str, str]]:
    """Create the data directory of an encrypted embedded server that rotated its key and was then killed. Return its
    contents at each revision.
    """
    keys = directory / "store.keys"
    Host(directory).run("encryption", "new-key", keys)
    flags = {"encryption-config": str(keys), "log-level": "info"}
    with hearing_hangups(), Etcd(directory / "store", flags=flags) as etcd, etcd.client() as client:
        writer = Writer(client)
        writer.write_round("old-key")
        change_key(etcd, keys)
        until_logged(etcd, CHANGED)
        writer.write_round("new-key")
        etcd.snapshot(directory / "store.db")
        etcd.kill()
    return writer.contents


def _until(is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not is_reached():
        assert time.monotonic() < deadline, "the archive does not get there"
        time.sleep(0.2)


def main(directory: Path, *, rotates: bool) -> None:
    """Write the golden files to `directory`, which must be empty."""
    expected = {"store": write_encrypted_store(directory)} | write_archive(directory, rotates=rotates)
    (directory / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), rotates="--rotate" in sys.argv)
