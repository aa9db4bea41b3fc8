"""What is measured: one function per row of the table, each with our command, and etcd's.

Ours and theirs run in turns, so that a machine that slows down slows both; the table gives medians. Everything is read
from a warm page cache; targets are new files on the same file system, removed after each run.
"""

import json
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from bench.measure import Measurement, of_several, run
from bench.stores import GIB, Store
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness.peers import Peer

OURS = (sys.executable, "-m", "backstay")
QUOTA = "--quota-backend-bytes=17179869184"


Program = tuple[str, ...]
"""The command line that starts a backstay."""


@dataclass(frozen=True, slots=True)
class Row:
    """One row: our command, what it is compared with, and the same command of an `earlier` backstay."""

    what: str
    store: str
    ours: Measurement
    theirs: Measurement | None = None
    against: str = ""
    earlier: Measurement | None = None
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Bench:
    """Where and how often to measure, and against whom."""

    peer: Peer
    directory: Path
    runs: int
    earlier: Program | None = None

    def compare(
        self,
        store: Store,
        ours: Mapping[str, Callable[[Program], Measurement]],
        against: str = "",
        theirs: Callable[[], Measurement] | None = None,
    ) -> Iterator[Row]:
        """A row for each of `ours`. All of them run in turns with `theirs`."""
        programs = [OURS] if self.earlier is None else [OURS, self.earlier]
        actions = [partial(action, program) for action in ours.values() for program in programs]
        found = self.alternate(*actions, *([theirs] if theirs else []))
        other = found.pop() if theirs else None
        for what in ours:
            now = found.pop(0)
            yield Row(what, store.label, now, other, against, found.pop(0) if self.earlier else None)

    def alternate(self, *actions: Callable[[], Measurement]) -> list[Measurement]:
        """Each action `runs` times, in turns."""
        results: list[list[Measurement]] = [[] for _ in actions]
        for _ in range(self.runs):
            for action, kept in zip(actions, results, strict=True):
                kept.append(action())
        return [of_several(kept) for kept in results]

    @contextmanager
    def target(self, name: str) -> Iterator[Path]:
        """A new path that is removed afterwards, on an idle disk."""
        path = self.directory / name
        remove(path)
        subprocess.run(["sync", "-f", str(self.directory)], check=True)
        try:
            yield path
        finally:
            remove(path)


def remove(path: Path) -> None:
    """Remove a file or a directory of ours."""
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def status(bench: Bench, store: Store) -> Iterator[Row]:
    """etcd's `status` does not compare the SHA-256 at the end of the file, so ours is also compared with a tool that does."""

    def ours(*words: str) -> Callable[[Program], Measurement]:
        return lambda program: run([*program, *words, store.path, "-w", "json"])

    commands = {name: ours(*name.split()) for name in ("snapshot status", "snapshot verify", "hashkv")}
    theirs = [bench.peer.etcdutl or "etcdutl", "snapshot", "status", store.path, "-w", "json"]
    yield from bench.compare(store, commands, "etcdutl snapshot status", lambda: run(theirs))
    if shutil.which("openssl"):
        digest = ["openssl", "dgst", "-sha256", store.path]
        ours_alone = {"snapshot status": commands["snapshot status"]}
        yield from bench.compare(store, ours_alone, "openssl dgst -sha256", lambda: run(digest))


def restored_by_etcdutl(bench: Bench, store: Store) -> Measurement:
    """What every restore is compared with."""
    with bench.target("restored") as target:
        return run([bench.peer.etcdutl or "etcdutl", "snapshot", "restore", store.path, "--data-dir", target])


def saved_by_etcdctl(bench: Bench, etcd: EtcdProcess) -> Measurement:
    """What every backup is compared with."""
    with bench.target("saved.db") as target:
        return run([bench.peer.etcdctl, f"--endpoints={etcd.endpoint}", "snapshot", "save", target])


def restore(bench: Bench, store: Store) -> Iterator[Row]:
    """A data directory from a snapshot."""

    def restored(program: Program) -> Measurement:
        with bench.target("restored") as target:
            return run([*program, "snapshot", "restore", store.path, "--data-dir", target, "--keep-revision"])

    theirs = partial(restored_by_etcdutl, bench, store)
    yield from bench.compare(store, {"snapshot restore": restored}, "etcdutl snapshot restore", theirs)


def one_key(bench: Bench, store: Store) -> Iterator[Row]:
    """The newest value of one key out of the file; etcd has nothing that compares."""
    words = ["get", store.path, store.sample_key, "--as", "raw", "--show-secrets"]
    yield from bench.compare(store, {"get, one key": lambda program: run([*program, *words])})


@contextmanager
def serving(bench: Bench, store: Store, data_dir: Path) -> Iterator[EtcdProcess]:
    """A running etcd that serves the store. It reads all of it before it answers, which may take a minute a GiB."""
    run([bench.peer.etcdutl or "etcdutl", "snapshot", "restore", store.path, "--data-dir", data_dir])
    etcd = EtcdProcess(bench.peer, data_dir, extra_args=[QUOTA])
    try:
        yield etcd.start(seconds=60 * (1 + store.size / GIB))
    finally:
        etcd.stop()


def save(bench: Bench, store: Store) -> Iterator[Row]:
    """A running etcd that serves the store is saved."""
    with bench.target("serving") as data_dir, serving(bench, store, data_dir) as etcd:
        ours, theirs = {"snapshot save": partial(_saved, bench, etcd)}, partial(saved_by_etcdctl, bench, etcd)
        yield from bench.compare(store, ours, "etcdctl snapshot save", theirs)


def save_under_load(bench: Bench, store: Store) -> Iterator[Row]:
    """The same while a client puts as fast as it can."""
    losses: list[list[tuple[float, float]]] = [[], []]
    with bench.target("serving") as data_dir, serving(bench, store, data_dir) as etcd:
        ours, theirs = bench.alternate(
            lambda: under_load(etcd, partial(_saved, bench, etcd, OURS), losses[0]),
            lambda: under_load(etcd, partial(saved_by_etcdctl, bench, etcd), losses[1]),
        )
    notes = tuple(
        f"puts/s {median(before for before, _ in rates):.0f} before, {median(during for _, during in rates):.0f}"
        f" during {name}"
        for name, rates in zip(("ours", "etcdctl"), losses, strict=True)
    )
    yield Row("snapshot save, client putting", store.label, ours, theirs, "etcdctl snapshot save", notes=notes)


def _saved(bench: Bench, etcd: EtcdProcess, program: Program) -> Measurement:
    with bench.target("saved.db") as target:
        return run([*program, "snapshot", "save", target, "--endpoints", etcd.endpoint])


def under_load(etcd: EtcdProcess, action: Callable[[], Measurement], rates: list[tuple[float, float]]) -> Measurement:
    """Run `action` while a client puts; adds the puts per second before and during it to `rates`."""
    command = [sys.executable, "-m", "bench.putting_client", etcd.endpoint]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
        time.sleep(3.0)
        begun = time.monotonic()
        measured = action()
        ended = begun + measured.seconds
        answer, _ = load.communicate()
    moments = json.loads(answer)
    before = sum(begun - 2.0 <= moment < begun for moment in moments) / 2.0
    during = sum(begun <= moment < ended for moment in moments) / measured.seconds
    rates.append((before, during))
    return measured


CELLS: dict[str, Callable[[Bench, Store], Iterator[Row]]] = {
    "status": status,
    "restore": restore,
    "get": one_key,
    "save": save,
    "load": save_under_load,
}
