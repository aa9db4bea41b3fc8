"""A running etcd and a host that backs it up. One namespace was deleted and one was updated between its two backups."""

import contextlib
import shlex
import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from backstay import connect
from backstay.config.parser import load
from bench import measure
from bench.everyday import objects
from bench.everyday.rows import Row
from bench.idle_run import Host
from bench.measure import Measurement
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.small_api_server import small_api_server

_UPDATED = 0
_DELETED = 1


@dataclass
class Site:
    """The inputs of all rows. Commands run in the directory of the host, which is reset before each row."""

    directory: Path
    etcd: EtcdProcess
    host: Host
    clones: int

    @property
    def home(self) -> Path:
        """The directory with backstay.toml, the keys, the state directory and the repository `near`."""
        return self.directory / "host"

    @property
    def cluster(self) -> str:
        """The name of the cluster in backstay.toml."""
        (name,) = load(self.home / "backstay.toml").clusters
        return name

    @property
    def snapshot(self) -> Path:
        """A snapshot of the current state."""
        return self.directory / "snapshots" / "etcd-2026-01-02.db"

    @property
    def old_snapshot(self) -> Path:
        """A snapshot of the state before the deletion."""
        return self.directory / "snapshots" / "etcd-2026-01-01.db"

    def measure(self, row: Row) -> Measurement:
        """Reset the host, run the preparations of `row`, and measure it."""
        self.reset()
        for line in row.preparations:
            self.run(line)
        return self.run(row.line, row.statuses)

    def reset(self) -> None:
        """Undo all changes to the files of the host."""
        shutil.rmtree(self.home)
        shutil.copytree(self.directory / "original", self.home, symlinks=True)

    def run(self, line: str, statuses: tuple[int, ...] = (0, 3)) -> Measurement:
        """Measure the arguments of backstay in `line`, or those of Python if it starts with `-c`."""
        names = {
            "file": self.snapshot,
            "old": self.old_snapshot,
            "folder": self.snapshot.parent,
            "url": self.etcd.endpoint,
            "etcd": self.etcd.peer.etcd,
            "kit": next(self.home.glob("recovery-*.txt")),
            "updated": objects.namespace(_UPDATED),
            "deleted": objects.namespace(_DELETED),
        }
        words = [word.format_map(names) for word in shlex.split(line)]
        program = (sys.executable, "-P") if words[0] == "-c" else self.host.program
        with contextlib.chdir(self.home):
            return measure.run([*program, *words], self.host.environment, allowed=statuses)

    def etcd_seconds(self) -> float:
        """Return the CPU time that etcd has used so far."""
        assert self.etcd.pid is not None
        return measure.processor_seconds(self.etcd.pid)


@contextlib.contextmanager
def started(directory: Path, clones: int) -> Iterator[Site]:
    """Create a site with `clones` cloned namespaces in `directory`, and stop its servers when the block ends."""
    (directory / "snapshots").mkdir(parents=True)
    with EtcdProcess(peers.newest(), directory / "etcd") as etcd:
        objects.store(etcd.endpoint, objects.cluster(clones))
        with connect(etcd.endpoint) as client:  # as the API server does every five minutes
            client.raw.kv.compact(client.put("compact_rev_key", ""), physical=True)
        site = Site(directory, etcd, Host(directory / "host", etcd.endpoint), clones)
        site.host.environment["XDG_CACHE_HOME"] = str(site.home / "cache")
        (site.home / "empty").mkdir()
        site.run("snapshot save {old} --endpoints {url}")
        _change(etcd.endpoint)
        for line in ("run --once", "snapshot save {file} --endpoints {url}", "backup", "run --once"):
            site.run(line)
        shutil.copytree(site.home, directory / "original", symlinks=True)
        with small_api_server(etcd.endpoint, directory / "kubeconfig") as server:
            site.host.environment["KUBECONFIG"] = str(server.kubeconfig)
            yield site


def _change(endpoint: str) -> None:
    objects.store(endpoint, ((key, value.replace(b"cart", b"card")) for key, value in objects.clone(_UPDATED)))
    with connect(endpoint) as etcd:
        for key, _ in sorted(objects.clone(_DELETED), key=lambda item: item[0].startswith(b"/registry/namespaces/")):
            etcd.delete(key)
