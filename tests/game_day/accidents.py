"""The accidents of a game day. Each one changes the real files, and the model of the disks."""

import shutil
import signal
import struct
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from backstay.etcd import Client
from tests.game_day.backups import Backups
from tests.game_day.cases import Accident
from tests.game_day.cluster import Cluster, Disk, other_etcd, retried
from tests.game_day.ledger import EMPTY, LARGE_BYTES, State
from tests.game_day.shell import STATE
from tests.support.harness.suspension import suspend
from tests.support.hosts.kubelet import DATA
from tests.support.hosts.supervised_hosts import Host

_PAGE, _LEAF = 4096, 2
_DATABASE = "member/snap/db"


class Accidents:
    """Copies the disks and saves a snapshot when it is created: this is the old data that later accidents bring back."""

    def __init__(self, cluster: Cluster, backups: Backups) -> None:
        self._cluster, self._backups, self._chance = cluster, backups, cluster.chance
        self._attic, self._old = cluster.directory / "attic", cluster.last_served
        self.strays: dict[Path, State] = {}
        """The copies of this cluster that lie around."""
        self._attic.mkdir()
        with cluster.hosts[0].client() as client:
            _save(client, self._attic / "old.db")
        for host in cluster.hosts:
            assert host.process is not None
            suspend(host.process.pid)
            _copy(host.data, self._attic / host.name)
            host.process.send_signal(signal.SIGCONT)

    def snapshot_hosts(self) -> None:
        """As a hypervisor does: etcd's disk, and backstay's state with it."""
        self._in_snapshot = self._cluster.last_served
        for host in self._cluster.hosts:
            assert host.process is not None
            suspend(host.process.pid)
            _copy(host.data, self._attic / f"{host.name}.data")
            _copy(host.root / STATE, self._attic / f"{host.name}.state")
            host.process.send_signal(signal.SIGCONT)

    def strike(self, accident: Accident) -> list[Host]:
        """Returns the victims that are left."""
        cluster = self._cluster
        victims = self._chance.sample(cluster.hosts, min(accident.victims, len(cluster.hosts)))
        cluster.note(f"ACCIDENT: {accident.kind} on {' '.join(host.name for host in victims)}")
        match accident.kind:
            case "empty-disk":
                self._while_down(victims, self._empty)
            case "two-empty-disks":
                off, *emptied = victims
                self._cluster.note(f"  etcd on {off.name} stays off, with its data")
                off.end_etcd()
                self._while_down(emptied, self._empty)
            case "unstarted-member" | "renamed-member":
                rebuilt, *damaged = victims
                (self._add_again if accident.kind == "unstarted-member" else self._list_under_old_name)(rebuilt)
                self._while_down(damaged, self._destroy_database)
                self._while_down([rebuilt], self._rebuild)
            case "old-disk":
                self._while_down(victims, self._put_old_disk_back)
            case "reverted-host":
                self._while_down(victims, self._revert)
            case "etcdutl-restore":
                self._while_down(victims, self._restore_in_place)
            case "destroyed-database" | "killed-recovery":
                self._while_down(victims, self._destroy_database)
            case "torn-pages":
                self._while_down(victims, self._tear_pages)
            case "zeroed-page":  # etcd would start, and serve the zeros
                self._while_down(victims, self._zero_page, restarts=False)
            case "lost-log":
                self._while_down(victims, self._lose_log)
            case "lost-host":
                self._lose_hosts(victims)
            case "mass-deletion":
                with self._backups.archiving():
                    cluster.delete_everything()
            case "stray-copies":
                self._leave_copies(victims[0])
            case "killed-run":
                self._backups.fire_timers(killed_at_sync=self._chance.randint(1, 40))
            case unknown:
                raise ValueError(unknown)
        cluster.observe()
        return [host for host in victims if host in cluster.hosts]

    def _while_down(self, victims: Sequence[Host], damage: Callable[[Host], None], *, restarts: bool = True) -> None:
        for host in victims:
            host.end_etcd()
        for host in victims:
            if self._cluster.case.names_only_itself:
                host.set("initial-cluster", f"{host.name}={host.plane.peer_url}")
                host.set("initial-cluster-state", None)
            damage(host)
        for host in victims if restarts else ():
            logged = host.log.stat().st_size
            host.start()
            host.plane.wait_for(lambda log=host.log, size=logged: log.stat().st_size > size, "etcd is not started")

    def _empty(self, host: Host) -> None:
        shutil.rmtree(host.data)
        host.data.mkdir(mode=0o700)
        self._cluster.disks[host] = Disk()

    def _add_again(self, host: Host) -> None:
        """Remove the member and add its peer URL. The cluster lists it without a name until it starts."""
        host.end_etcd()
        other = next(other for other in self._cluster.hosts if other is not host)

        def is_replaced() -> bool:  # a request that has timed out may still take effect
            with other.client() as client:
                ids = {member.name: member.member_id for member in client.cluster.members().members}
                if host.name in ids:
                    client.cluster.remove(ids[host.name])
                elif "" not in ids:
                    client.cluster.add((host.plane.peer_url,))
                return "" in ids

        other.plane.wait_for(lambda: retried(is_replaced), "the member is not added")

    def _list_under_old_name(self, host: Host) -> None:
        """etcd publishes its name at each start."""
        host.end_etcd()
        host.set("name", f"old-{host.name}")
        host.start()
        host.wait_serving()
        host.end_etcd()
        host.set("name", host.name)

    def _rebuild(self, host: Host) -> None:
        """With another token, etcd creates a cluster of its own instead of joining."""
        self._empty(host)
        host.set("initial-cluster-token", "rebuilt")

    def _put_old_disk_back(self, host: Host) -> None:
        shutil.rmtree(host.data)
        _copy(self._attic / host.name, host.data)
        self._cluster.disks[host] = Disk(state=self._old)

    def _revert(self, host: Host) -> None:
        for directory, saved in ((host.data, "data"), (host.root / STATE, "state")):
            shutil.rmtree(directory)
            _copy(self._attic / f"{host.name}.{saved}", directory)
        self._cluster.disks[host] = Disk(state=self._in_snapshot)

    def _restore_in_place(self, host: Host) -> None:
        shutil.rmtree(host.data)
        self._restore(host, host.data)
        self._cluster.disks[host] = Disk(state=self._old, log_begins=self._old)

    def _restore(self, host: Host, directory: Path) -> None:
        restore = [host.plane.peer.etcdutl, "snapshot", "restore", self._attic / "old.db", f"--data-dir={directory}"]
        member = [f"--name={host.name}", f"--initial-advertise-peer-urls={host.plane.peer_url}"]
        bump = ["--bump-revision=1000000", "--mark-compacted"] if self._cluster.case.number % 2 else []
        command = [*restore, *member, *bump, f"--initial-cluster={host.initial_cluster}"]
        subprocess.run(command, check=True, capture_output=True)

    def _destroy_database(self, host: Host) -> None:
        self._overwrite(host, [0], self._chance.randbytes(len(_database(host))))

    def _tear_pages(self, host: Host) -> None:
        """Overwrite the leaf pages that have one of two values."""
        values, data = sorted(self._cluster.disks[host].state.content.values()), _database(host)
        leaves = [
            at for at in range(0, len(data), _PAGE) if struct.unpack_from("<QH", data, at) == (at // _PAGE, _LEAF)
        ]
        torn = [at for at in leaves if any(value.encode() in data[at : at + _PAGE] for value in values[:2])]
        self._overwrite(host, torn or leaves, self._chance.choice((bytes(_PAGE), self._chance.randbytes(_PAGE))))

    def _zero_page(self, host: Host) -> None:
        """Zero a page inside a large value. No checksum covers it, so this is only fair if the log or a backup has the value."""
        disk, data = self._cluster.disks[host], _database(host)
        large = {value for value in disk.state.content.values() if len(value) == LARGE_BYTES}
        if disk.log_begins != EMPTY:
            large &= {value for backup in self._backups.present for value in backup.state.content.values()}
        pages = [at for at in range(0, len(data), _PAGE) if any(data[at : at + _PAGE] in v.encode() for v in large)]
        if pages:
            self._overwrite(host, pages, bytes(_PAGE))
        else:
            self._tear_pages(host)

    def _overwrite(self, host: Host, offsets: Sequence[int], garbage: bytes) -> None:
        self._cluster.disks[host].has_database = False
        if _database(host):
            with (host.data / _DATABASE).open("r+b") as file:
                for offset in offsets:
                    file.seek(offset)
                    file.write(garbage)

    def _lose_log(self, host: Host) -> None:
        shutil.rmtree(host.data / "member/wal", ignore_errors=True)
        self._cluster.disks[host].log_begins = None

    def _lose_hosts(self, victims: Sequence[Host]) -> None:
        """If no host would be left, the lost ones are installed again, with their configuration."""
        if len(victims) == len(self._cluster.hosts):
            self._while_down(victims, self._reinstall)
            return
        for host in victims:
            host.stop()
            shutil.rmtree(host.root / "var")
            self._cluster.hosts.remove(host)
            self._cluster.lost.append(host)

    def _reinstall(self, host: Host) -> None:
        for directory in (host.root / STATE, host.root / "var/backups", *host.data.parent.glob("etcd?*")):
            shutil.rmtree(directory, ignore_errors=True)
        self._empty(host)
        self._backups.admit(host)

    def _leave_copies(self, host: Host) -> None:
        """Old data and the data of another cluster, in the usual places and with today's date."""
        folder = host.plane.path("/var/backups/etcd")
        folder.mkdir(parents=True, exist_ok=True)
        ways: dict[Path, Callable[[Path], object]] = {
            folder / "snapshot.db": lambda path: shutil.copy(self._attic / "old.db", path),
            host.plane.path(f"{DATA}.bak"): lambda path: _copy(self._attic / host.name, path),
            host.plane.path(f"{DATA}-restored"): lambda path: self._restore(host, path),
        }
        for path in self._chance.sample(list(ways), 2):
            if not path.exists():
                ways[path](path)
                self.strays[path] = self._old
                self._cluster.note(f"  {path} has {self._old}")
        if self._chance.random() < 0.5:
            with other_etcd(host, "staging") as (_, client):
                foreign = self._cluster.write_with(client, EMPTY, 50)
                _save(client, folder / "staging.db")
            shutil.rmtree(host.plane.path("/opt/staging"))
            self._cluster.note(f"  {folder}/staging.db is of another cluster, and has {foreign}")


def _database(host: Host) -> bytes:
    """The pages in use. etcd lets the file grow in steps of 16 MB."""
    path = host.data / _DATABASE
    data = path.read_bytes() if path.exists() else b""
    return data[: -(-len(data.rstrip(b"\0")) // _PAGE) * _PAGE]


def _save(client: Client, file: Path) -> None:
    file.write_bytes(b"".join(chunk.blob for chunk in client.maintenance.snapshot()))


def _copy(source: Path, target: Path) -> None:
    subprocess.run(["cp", "-r", "--preserve=mode", "--sparse=always", source, target], check=True)
