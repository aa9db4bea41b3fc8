"""A test host installed with the commands from the README, with a simulated clock that jumps from one timer activation
to the next.

The TLS-enabled etcd, S3 server, local repository, alert receiver, commands and restore tests are all real. A mock
systemd runs the units' commands in this process. The clock starts in the past, and the modification times of new files
are adjusted to match it.
"""

import contextlib
import io
import json
import os
import random
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.cli.commands import archive
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Credentials
from backstay.host import systemd
from backstay.lab.cluster.certificates import make_certificates
from backstay.repository import object_names
from backstay.repository.repository import Documents, Repository
from backstay.runtime.clock import SystemClock
from tests.support.etcd.etcd_process import EtcdProcess, Tls, free_ports
from tests.support.harness import peers
from tests.support.hosts.unit_runner import UnitRunner
from tests.support.services.alert_servers import web_hook
from tests.support.services.blob_servers import S3Server

PLACES = ("near", "far")
KEYS, VALUE_BYTES = 10, 4000
SERVICE, ARCHIVE = "backstay-etcd.service", "backstay-etcd-archive.service"
_WAIT_SECONDS = 120


@dataclass(frozen=True)
class Backup:
    """A backup taken on the test host. `written` is the value of the etcd key `/written` at the time of the backup, or
    empty if that value is unknown.
    """

    id: str
    time: datetime
    written: str
    is_extra: bool = False


@dataclass
class History:
    """The simulated time and the events recorded on the test host so far."""

    now: datetime
    next_run: datetime
    ports: Sequence[int] = field(default_factory=lambda: free_ports(4))
    backups: dict[str, list[Backup]] = field(default_factory=lambda: {place: [] for place in PLACES})
    marked_after: dict[str, str] = field(default_factory=dict)
    """The ID of the latest backup in each repository at the time retention was last applied."""
    drills: int = 0
    alerts: list[Any] = field(default_factory=list)
    data_dir: str = "etcd"
    written: str = ""


class RealClock(SystemClock):
    """An unpatched clock for signing S3 requests, because the S3 server rejects requests with a skewed timestamp."""

    def now(self) -> datetime:
        return datetime.now(UTC)


class Installation(UnitRunner):
    """A test host with backstay installed and a mock systemd."""

    def __init__(self, root: Path, history: History) -> None:
        super().__init__(root / "etc/systemd/system")
        self.root, self.history, self.is_full = root, history, False
        self._set_at, self._peer = time.monotonic(), peers.newest()
        self._archive: tuple[threading.Thread, threading.Event] | None = None
        self._below: dict[str, list[str]] = {}
        """A cache of the subdirectories of each directory."""
        self.has_archive_stopped = False
        self.s3 = S3Server(peers.tool("versitygw"), root, is_quick=True)
        self.etcd = self._etcd()
        self.of_units = {"PATH": str(self._peer.etcd.parent), "BACKSTAY_HOST_ROOT": str(root), "TMPDIR": str(root)}
        self.shell = {**self.of_units, **self.s3.environment, "HOME": str(root), "TZ": "Europe/Berlin"}
        self.shell["BACKSTAY_STATE_DIR"] = str(root / "state")

    @contextlib.contextmanager
    def running(self, patch: pytest.MonkeyPatch) -> Iterator[Installation]:
        """Start the servers and patch in the simulated clock and mock systemd."""
        patch.chdir(self.root)
        patch.setattr("sys.argv", ["/usr/bin/backstay"])
        patch.setattr(SystemClock, "now", lambda _: self.now())
        patch.setattr(SystemClock, "sleep", lambda _, seconds: time.sleep(min(seconds, 0.05)))
        patch.setattr("backstay.blobs.s3.store.SystemClock", RealClock)
        patch.setattr(systemd, "running_systemd", lambda: self)
        patch.setattr(LocalStore, "put", self._unless_full(LocalStore.put))
        patch.setattr(archive, "_stop_by_signals", self._note_archive)
        # Stop each S3 client from loading all of the system's CA certificates, which takes about 10% of a backup run.
        patch.setenv("SSL_CERT_FILE", str(self.root / "client/ca.crt"))
        patch.delenv("SSL_CERT_DIR", raising=False)
        if not (self.root / "pki").exists():
            self.renew_server()
            self.renew_client()
        with contextlib.ExitStack() as stack:
            self.hook = stack.enter_context(web_hook(self.history.alerts, self.history.ports[3]))
            stack.callback(self.s3.stop)
            self.s3.start_on(self.history.ports[2])
            stack.callback(lambda: self.etcd.kill())
            self.etcd.start()
            stack.callback(self.stop_archive)
            yield self

    # --- the clock ---

    def now(self) -> datetime:
        return self.history.now + timedelta(seconds=time.monotonic() - self._set_at)

    def jump_to(self, moment: datetime) -> None:
        """Advance the clock to `moment` without triggering the timer."""
        self.redate()
        self.history.now, self._set_at = max(moment, self.now()), time.monotonic()

    def redate(self) -> None:
        """Set the modification time of newly written files to the simulated time."""
        now = self.now().timestamp()
        left = [str(top) for top in (self.root / "near", self.s3.data, self.root / "state/archives")]
        while left:
            folder = left.pop()
            with contextlib.suppress(FileNotFoundError):
                # An older modification time means that no files were added since the last call.
                if os.stat(folder).st_mtime > now:
                    os.utime(folder, (now, now))
                    self._below[folder] = _redate_files(folder, now)
                left += self._below[folder]

    # --- commands ---

    def type(self, *words: object, environment: Mapping[str, str] | None = None) -> tuple[int, Any]:
        """Run a command and return its exit status and parsed JSON output, or its stderr if it printed no output."""
        out, err = io.TextIOWrapper(io.BytesIO(), write_through=True), io.StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            status = run([*map(str, words), "-o", "json"], environment or self.shell)
        printed = out.buffer.getvalue()
        return status, json.loads(printed) if printed else err.getvalue()

    def must(self, *words: object) -> Any:
        """Run a command, assert that it succeeds and return its parsed JSON output."""
        status, said = self.type(*words)
        assert status == 0, f"{words[0]}: {said}"
        return said

    def init_words(self) -> list[object]:
        """Return the arguments of the `config init` command shown in the README."""
        pki = self.root / "client"
        reach = (
            "--endpoints",
            self.etcd.endpoint,
            "--cacert",
            pki / "ca.crt",
            "--cert",
            pki / "c.crt",
            "--key",
            pki / "c.key",
        )
        return [
            "config",
            "init",
            "--to",
            self.root / "near",
            "--to",
            self.s3.location("etcd"),
            "--alert",
            self.hook,
            *reach,
        ]

    def start(self, unit: str) -> None:
        """Write some data to etcd, then run the systemd service once."""
        self.write()
        status, said = self.type(*self._words(unit), environment=self.of_units | self.variables(unit))
        assert isinstance(said, dict), said
        self.note(said)
        self._printed = (str(said),)
        if status:
            raise errors.HostRefused(f"`systemctl start {unit}` failed")

    def note(self, said: Mapping[str, Any]) -> None:
        """Record the report of a scheduled run in `history`."""
        history, started = self.history, datetime.fromisoformat(said["started"])
        history.next_run = datetime.fromisoformat(said["next_run"])
        for copy in said["copies"]:
            if copy["point"]:
                history.backups[copy["name"]].append(Backup(copy["point"], started, history.written))
            if copy["marked"] is not None:
                history.marked_after[copy["name"]] = history.backups[copy["name"]][-1].id
            if restored := (copy.get("maintenance") or {}).get("restored"):
                assert (restored["point"], restored["level"]) == (copy["point"], "drilled")
                history.drills += 1

    def live_until(self, end: datetime) -> None:
        """Simulate the time until `end`. The backup service runs whenever a backup is due, and once more at `end`.

        After a failure, the next backup is not due for at least six hours.
        """
        while (due := self.history.next_run + timedelta(seconds=1)) < end:
            self._run_at(due)
        self._run_at(end)

    def _run_at(self, time: datetime) -> None:
        self.jump_to(time)
        self.await_archive()
        try:
            self.start(SERVICE)
        except errors.HostRefused:
            self.history.next_run = max(self.history.next_run, self.now() + timedelta(hours=6))
        self.await_archive()

    def _words(self, unit: str) -> list[str]:
        words = self.command(unit)
        return words[next(at for at, word in enumerate(words) if word in ("run", "archive")) :]

    # --- the archive ---

    def await_archive(self) -> None:
        """Wait until the change archive in both repositories has reached the current second, starting the archive
        service if necessary. Do nothing if the service is not installed or the test has stopped it
        (`has_archive_stopped`).
        """
        if not (self._directory / ARCHIVE).exists() or self.has_archive_stopped:
            return
        if self._archive is None:
            words = [*self._words(ARCHIVE), "--scale", "20", "--quiet"]
            threading.Thread(target=run, args=(words, self.of_units | self.variables(ARCHIVE)), daemon=True).start()
            _wait(lambda: self._archive is not None)
        second = int(self.now().timestamp())

        def has_it(top: Path) -> bool:
            names = (object_names.parse_batch(str(path.relative_to(top))) for path in top.glob("runs/*/log/0*/*/*/*"))
            return any(name is not None and name.second >= second for name in names)

        _wait(lambda: all(map(has_it, self.folders)))

    def _note_archive(self, stopped: threading.Event) -> None:
        self._archive = threading.current_thread(), stopped

    def stop_archive(self) -> None:
        """Stop the archive service."""
        if self._archive is not None:
            (thread, stopped), self._archive = self._archive, None
            stopped.set()
            thread.join()

    # --- etcd and storage backends

    @property
    def folders(self) -> tuple[Path, Path]:
        """The on-disk directories of the two repositories."""
        return self.root / "near", self.s3.data / self.s3.BUCKET / "etcd"

    def time_of(self, place: str, backup: str) -> datetime:
        """Return the exact timestamp from a backup's manifest, because commands print only whole seconds."""
        lineage, _, sequence = backup.partition("-")
        with (self.folders[PLACES.index(place)] / object_names.manifest(lineage, int(sequence))).open() as manifest:
            return datetime.fromisoformat(json.loads(manifest.readline())["time"])

    def write(self) -> None:
        """Update some keys and compact etcd so that the database size stays constant."""
        self.history.written, pki = self.now().isoformat(), self.root / "pki/etcd"
        chance = random.Random(self.history.written[:13])
        files = (str(pki / name) for name in ("ca.crt", "healthcheck-client.crt", "healthcheck-client.key"))
        with Client(ConnectionOptions.of([self.etcd.endpoint], Credentials(*files))) as etcd:
            before = etcd.maintenance.status().header.revision
            # Write one key twice so that the first backup contains an overwritten value, as it would in a real cluster.
            for number in (0, *range(KEYS)) if before == 1 else chance.sample(range(KEYS), 2):
                etcd.kv.put(b"/data/%d" % number, chance.randbytes(VALUE_BYTES))
            etcd.kv.put(b"/written", self.history.written.encode())
            with contextlib.suppress(errors.RevisionCompacted):  # A restore may already have compacted this revision.
                etcd.kv.compact(before, physical=True)

    def renew_server(self) -> None:
        """Generate a new CA and new certificates for etcd."""
        was_running = self.etcd.running
        self.etcd.stop()
        shutil.rmtree(self.root / "pki", ignore_errors=True)
        make_certificates(self.root / "pki")
        if was_running:
            self.etcd.start()

    def renew_client(self) -> None:
        """Copy the current client certificates to the paths configured in `backstay.toml`."""
        (self.root / "client").mkdir(exist_ok=True)
        for source, target in (
            ("ca.crt", "ca.crt"),
            ("healthcheck-client.crt", "c.crt"),
            ("healthcheck-client.key", "c.key"),
        ):
            shutil.copy(self.root / "pki/etcd" / source, self.root / "client" / target)

    def restore_cluster(self, backup: Backup) -> None:
        """Restore an older backup and restart etcd from it."""
        self.etcd.stop()
        self.history.data_dir = f"etcd-{backup.id}"
        self.must("restore", "near", "--at", backup.id, "--to", f"{self.history.data_dir}/", "--keep-revision")
        self.etcd = self._etcd().start()

    def _etcd(self) -> EtcdProcess:
        names = ("ca.crt", "server.crt", "server.key", "healthcheck-client.crt", "healthcheck-client.key")
        client, peer = self.history.ports[:2]
        tls = Tls(*(self.root / "pki/etcd" / name for name in names))
        return EtcdProcess(self._peer, self.root / self.history.data_dir, client_port=client, peer_port=peer, tls=tls)

    def _unless_full(self, put: Callable[..., int]) -> Callable[..., int]:
        def put_if_room(store: LocalStore, name: str, *rest: Any, **options: Any) -> int:
            if self.is_full and name.startswith((object_names.RUNS, object_names.KEYS)):
                raise errors.StorageFull(f"cannot write `{name}`", where=store.location)
            return put(store, name, *rest, **options)

        return put_if_room


@contextlib.contextmanager
def documents_read_once() -> Iterator[None]:
    """Cache the repository's manifests and other metadata files across commands. backstay normally shares this cache
    only within a single run.

    Fetching the files for every command would dominate the duration of a long simulation. Listings are not cached, so
    deleted files are still detected.
    """
    shared, read = dict[str, Documents](), Repository.read_documents

    def read_once(repository: Repository, *arguments: Any) -> Iterator[Any]:
        repository.documents = shared.setdefault(repository.id, {})
        return read(repository, *arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Repository, "read_documents", read_once)
        yield


def _redate_files(folder: str, now: float) -> list[str]:
    """Set the modification time of newer files in `folder` to `now`, and return its subdirectories."""
    with os.scandir(folder) as listing:
        entries = list(listing)
    for entry in entries:
        with contextlib.suppress(FileNotFoundError):
            if entry.is_file() and entry.stat().st_mtime > now:
                os.utime(entry, (now, now))
    return [entry.path for entry in entries if entry.is_dir()]


def _wait(is_so: Callable[[], bool]) -> None:
    deadline = time.monotonic() + _WAIT_SECONDS
    while not is_so():
        assert time.monotonic() < deadline, "the archive does not go on"
        time.sleep(0.05)
