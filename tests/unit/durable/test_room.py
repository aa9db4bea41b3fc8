"""Who gets room, where temporary files are, and how writes and deletions are paced."""

import contextlib
import errno
import os
import stat
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.blobs.wrappers.cache import CachingStore
from backstay.durable import LocalDisk, durable_file, pacing, room, write_durable
from backstay.durable.etcd_disks import etcd_devices
from backstay.durable.eviction import eviction_limit
from backstay.durable.nameless_file import DrillDisk, NamelessFile
from backstay.durable.os_errors import RoomRefusedError
from backstay.host.discovery import HostFiles
from backstay.host.discovery.kubelet import flags_in_unit
from backstay.host.local import LocalHost
from backstay.recover.lock import exclusive
from backstay.runtime.memory import available_memory, is_in_memory
from backstay.store.durable.disk import LocalStoreDisk

MIB = 1 << 20
GIB = 1 << 30


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """The figures of a node's disk with etcd, in blocks of one MiB."""
    figures = SimpleNamespace(f_frsize=MIB, f_blocks=100_000, f_bavail=50_000, f_files=0, has_etcd=True, memory=8 * GIB)
    real = os.statvfs
    monkeypatch.setattr(os, "statvfs", lambda target: figures if real(target).f_blocks else real(target))
    monkeypatch.setattr(room, "eviction_limit", lambda _, total, *__: total * 15 // 100)
    for module in (room, pacing):
        monkeypatch.setattr(module, "is_etcd_disk", lambda _: figures.has_etcd)
    monkeypatch.setattr(room, "available_memory", lambda: figures.memory)
    return figures


@pytest.mark.parametrize(
    ("total", "free", "size", "has_etcd", "can_wait", "refusal"),
    [
        (100_000, 356, 100, True, False, ""),
        (100_000, 355, 100, True, False, "for etcd"),
        (100_000, 100, 100, False, False, ""),
        (500, 200, 100, True, False, ""),
        (500, 199, 100, True, False, "for etcd"),
        (100_000, 15_099, 100, True, False, ""),
        (100_000, 15_099, 100, False, True, "kubelet"),
        (100_000, 15_100, 100, True, True, ""),
        (100_000, 8_000, 2_000, True, False, ""),
        (100_000, 8_000, 2_000, True, True, ""),
    ],
)
def test_everything_yields_to_etcd_and_what_can_wait_to_the_kubelet(
    tmp_path: Path,
    disk: SimpleNamespace,
    total: int,
    free: int,
    size: int,
    has_etcd: bool,
    can_wait: bool,
    refusal: str,
) -> None:
    vars(disk).update(f_blocks=total, f_bavail=free, has_etcd=has_etcd)
    with pytest.raises(RoomRefusedError, match=refusal) if refusal else nullcontext():
        room.grant_room(tmp_path, size * MIB, can_wait=can_wait)


def test_a_growing_file_asks_again(tmp_path: Path, disk: SimpleNamespace) -> None:
    with pytest.raises(errors.TargetFull, match="for etcd"), durable_file(LocalDisk(), tmp_path / "file") as file:
        file.write([bytes(MIB)])
        disk.f_bavail = 256
        file.write([bytes(2 * MIB)])
    assert file.size == MIB and not any(tmp_path.iterdir())


def test_only_notes_repairs_and_the_store_use_the_reserve(tmp_path: Path, disk: SimpleNamespace) -> None:
    disk.f_bavail = 10
    LocalStore(tmp_path).put("gc/lease", b"a note")
    write_durable(LocalStoreDisk(), tmp_path / "db", bytes(MIB))
    with exclusive(LocalHost(tmp_path), LocalDisk()):
        write_durable(LocalDisk(), tmp_path / "recovered", bytes(MIB))
        assert not pacing.is_paced(tmp_path)
    with pytest.raises(errors.StorageFull, match="for etcd"):
        LocalStore(tmp_path).put("runs/batch", b"a change")


def test_a_cache_does_not_cross_the_limit_of_the_kubelet(tmp_path: Path, disk: SimpleNamespace) -> None:
    disk.f_bavail = 15_001
    store = LocalStore(tmp_path)
    store.put("runs/base", b"content")
    assert b"".join(CachingStore(store, tmp_path / "cache", ("runs/",)).get("runs/base")) == b"content"
    assert not list(tmp_path.glob("cache/*/*"))


@pytest.mark.parametrize("is_announced", [False, True])
@pytest.mark.parametrize(
    ("has_etcd", "free", "memory", "is_in_memory"),
    [(True, 50_000, GIB, True), (True, 50_000, 500 * MIB, False), (False, 50_000, GIB, False), (False, 1, GIB, True)],
)
def test_plentiful_memory_replaces_a_full_disk_and_that_of_etcd(
    tmp_path: Path,
    disk: SimpleNamespace,
    has_etcd: bool,
    free: int,
    memory: int,
    is_in_memory: bool,
    is_announced: bool,
) -> None:
    vars(disk).update(f_bavail=free, has_etcd=has_etcd, memory=memory)
    pieces = [bytes([number]) * MIB for number in range(5)]
    with NamelessFile(tmp_path) as file:
        if is_announced:
            file.require(5 * MIB, "it")
        file.writelines(pieces)
        assert (file.path.stat().st_dev != tmp_path.stat().st_dev) == is_in_memory
        assert file.path.read_bytes() == b"".join(pieces) and not any(tmp_path.iterdir())


def test_a_file_in_memory_stops_when_memory_becomes_scarce(tmp_path: Path, disk: SimpleNamespace) -> None:
    with NamelessFile(tmp_path) as file:
        file.require(8 * MIB, "it")
        disk.memory = 100 * MIB
        with pytest.raises(RoomRefusedError, match="memory is running low"):
            file.write(bytes(8 * MIB))


def test_the_files_of_a_drill_have_no_name(tmp_path: Path) -> None:
    with DrillDisk() as disk:
        write_durable(disk, tmp_path / "db", b"a Secret")
        assert (tmp_path / "db").read_bytes() == b"a Secret" and (tmp_path / "db").stat().st_nlink == 0


@pytest.mark.parametrize(("has_etcd", "steps"), [(True, [2, 4, 6, 8, 9, 8, 0]), (False, [9])])
def test_on_the_disk_of_etcd_a_file_grows_and_shrinks_in_steps(
    tmp_path: Path, disk: SimpleNamespace, monkeypatch: pytest.MonkeyPatch, has_etcd: bool, steps: list[int]
) -> None:
    disk.has_etcd = has_etcd
    synced: list[os.stat_result] = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor)))
    LocalStore(tmp_path).put("file", os.urandom(9 * MIB))
    LocalStore(tmp_path).delete("file")
    assert [file.st_size // MIB for file in synced if stat.S_ISREG(file.st_mode)] == steps


@pytest.mark.usefixtures("disk")
def test_a_deletion_in_steps_leaves_the_content_to_links_and_readers(tmp_path: Path) -> None:
    content = os.urandom(9 * MIB)
    (tmp_path / "file").write_bytes(content)
    os.link(tmp_path / "file", tmp_path / "link")
    LocalStore(tmp_path).delete("file")
    with (tmp_path / "link").open("rb") as reader:
        LocalStore(tmp_path).delete("link")
        assert reader.read() == content


def test_etcd_is_found_by_its_log_or_by_its_database() -> None:
    locks = (
        "1: OFDLCK ADVISORY  WRITE -1 103:0a:11 0 EOF\n2: OFDLCK ADVISORY  WRITE -1 103:0a:12 0 EOF\n"
        "3: OFDLCK ADVISORY  WRITE -1 08:01:13 0 EOF\n4: OFDLCK ADVISORY  READ -1 08:01:14 100 101\n"
        "5: FLOCK  ADVISORY  WRITE 7 08:02:15 0 EOF\n6: FLOCK  ADVISORY  WRITE 8 08:03:16 0 EOF\n"
    )
    assert etcd_devices(locks, lambda pid: pid == 7) == {os.makedev(259, 10), os.makedev(8, 2)}


CONFIGURATION = "var/lib/kubelet/config.yaml"
DROP_IN = "etc/kubernetes/kubelet.conf.d/10.conf"
FLAGS = "etc/default/kubelet"
OF_K3S = "etc/rancher/k3s/config.yaml"
UNIT = "etc/systemd/system/kubelet.service"


@pytest.mark.parametrize(
    ("files", "percent"),
    [
        ({CONFIGURATION: "# nodefs.available: 50%"}, 15),
        ({CONFIGURATION: 'evictionHard:\n  nodefs.available: "5%"\n  imagefs.available: 7Gi'}, 7),
        ({CONFIGURATION: '{"evictionHard": {"nodefs.available": "30%"}}'}, 30),
        (
            {
                CONFIGURATION: "evictionHard: {nodefs.available: 30%}",
                FLAGS: 'ARGS="--v --eviction-hard=memory.available<9Gi,nodefs.available<2%"',
            },
            2,
        ),
        ({FLAGS: "# ARGS=--eviction-hard=nodefs.available<2%"}, 15),
        (
            {
                OF_K3S: "kubelet-arg:\n- eviction-hard=imagefs.available<3%\n- eviction-minimum-reclaim=imagefs.available=9%"
            },
            3,
        ),
        ({OF_K3S: "kubelet-arg: --eviction-hard=imagefs.available<3%"}, 3),
        ({OF_K3S: "kube-scheduler-arg: [config=/other]", CONFIGURATION: "evictionHard: {nodefs.available: 4%}"}, 4),
        ({CONFIGURATION: "evictionHard: {nodefs.available: 0%, imagefs.available: 100%}"}, 0),
        ({CONFIGURATION: "evictionHard: {nodefs.available: 5%}\nevictionMinimumReclaim: {nodefs.available: 10%}"}, 5),
        ({CONFIGURATION: "evictionHard: {memory.available: 500Mi}"}, 0),
        ({CONFIGURATION: "evictionHard: {memory.available: 500Mi}\nmergeDefaultEvictionSettings: true"}, 15),
        (
            {CONFIGURATION: "evictionHard: {nodefs.available: 9%}", DROP_IN: "evictionHard: {memory.available: 500Mi}"},
            9,
        ),
        ({CONFIGURATION: "evictionSoft: {nodefs.available: 20%}"}, 20),
        ({CONFIGURATION: "evictionHard: {"}, 15),
        (
            {
                UNIT: "[Service]\nExecStart=/usr/bin/kubelet --config /srv/kubelet.yaml",
                "srv/kubelet.yaml": "evictionHard: {nodefs.available: 6%}",
                CONFIGURATION: "evictionSoft: {nodefs.available: 20%}",
            },
            6,
        ),
    ],
)
def test_the_limit_for_eviction_is_the_configured_one(files: dict[str, str], percent: int, tmp_path: Path) -> None:
    for name, text in {CONFIGURATION: "", **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert eviction_limit(tmp_path, 100 * GIB, tmp_path, flags_in_unit(HostFiles(tmp_path))) == percent * GIB


@pytest.mark.parametrize(
    ("memory", "size", "can_wait", "is_granted"),
    [
        (300, 100, False, True),
        (200, 100, False, False),
        (800, 100, True, False),
        (1000, 100, True, True),
        (100, 1, True, True),
        (0, 100, True, True),
    ],
)
def test_a_tmpfs_has_only_the_room_that_memory_can_spare(
    disk: SimpleNamespace, memory: int, size: int, can_wait: bool, is_granted: bool
) -> None:
    disk.memory = memory * MIB
    with contextlib.nullcontext() if is_granted else pytest.raises(OSError, match=r"stored in memory \(tmpfs\)"):
        room.grant_room(Path("/dev/shm"), size * MIB, can_wait=can_wait)


def test_a_python_without_memfd_create_keeps_a_file_in_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with NamelessFile(tmp_path) as file:
        assert is_in_memory(file.fileno()) and not os.get_inheritable(file.fileno())


def test_a_drill_gets_an_ordinary_file_on_a_disk_without_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(Path, "symlink_to", refuse)
    with DrillDisk() as disk, open(disk.create(tmp_path / "db", 0o600), "wb") as file:
        file.write(b"pages")
    assert (tmp_path / "db").read_bytes() == b"pages"


def test_only_a_node_has_a_limit_for_eviction(tmp_path: Path) -> None:
    for directory, limit in (("var/lib/docker", 0), ("var/lib/kubelet", 15), ("var/lib/rancher/k3s/agent", 5)):
        (tmp_path / directory).mkdir(parents=True)
        assert eviction_limit(tmp_path, 100, tmp_path) == limit


@pytest.mark.parametrize(
    ("group", "files", "available"),
    [
        ("0::/pod/own", {"pod/own/memory.max": "max"}, 1024),
        ("0::/pod/own", {"pod/memory.max": "900", "pod/memory.stat": "anon 100\nfile 700\nshmem 200"}, 600),
        ("4:memory:/hidden", {"memory/memory.stat": "hierarchical_memory_limit 900\ntotal_rss 100"}, 800),
    ],
)
def test_the_limit_of_a_pod_bounds_the_memory(
    tmp_path: Path, group: str, files: dict[str, str], available: int
) -> None:
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in (texts | {"proc/meminfo": "MemAvailable: 1 kB", "proc/self/cgroup": group}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert available_memory(tmp_path) == available
