"""Commands beside a real etcd on one small disk (docs/reference/host.md)."""

import contextlib
import gzip
import os
import shutil
from pathlib import Path

import pytest

from backstay import errors
from backstay.crypto.key_slots import identity_of
from backstay.errors import ExitStatus
from tests.support.harness.peers import Peer
from tests.support.hosts.shared_disk import DATABASE_BYTES, MIB, SharedDisk, eventually, mount, on_shared_disk

WARNINGS = 3
NO_ROOM = int(ExitStatus.STORAGE)
SAVE_FAILED = 5
"""As in etcdctl."""
INIT = "config init --to near --schedule 02:00"
COMMANDS = (
    "run --test",
    "backup far",
    "snapshot save var/lib/out/saved.db",
    "snapshot rotate var/lib/out --keep 1d --compress",
    "snapshot restore saved.db --data-dir var/lib/out/data",
    "restore near --to var/lib/out/restored.db",
    "copy near var/lib/out",
    "drill saved.db",
    "drill near --members 3",
    "verify near --level rebuilt",
    "snapshot status saved.db.gz",
    "defragment",
    "ctl defrag",
)


@pytest.mark.soak
@pytest.mark.parametrize("is_plentiful", [False, True])
@pytest.mark.parametrize("times", [0, 0.5, 1, 2, 3, 6])
def test_no_command_takes_the_reserve_or_makes_a_write_fail(
    tmp_path: Path, newest_peer: Peer, times: float, is_plentiful: bool
) -> None:
    def scene(host: SharedDisk) -> None:
        host.say(f"{INIT} --to var/lib/far")
        host.say("backup near")
        host.etcd.etcdctl("snapshot", "save", str(tmp_path / "saved.db"))
        (tmp_path / "saved.db.gz").write_bytes(gzip.compress((tmp_path / "saved.db").read_bytes(), 0))
        host.set_memory(is_plentiful=is_plentiful)
        for line in COMMANDS:
            (host.disk / "out").mkdir()
            host.leave_free(int(times * DATABASE_BYTES))
            with host.unharmed(line):
                said = host.say(line, 0, 1, WARNINGS, NO_ROOM, SAVE_FAILED)
            assert "Error" not in said or "space" in said, said
            shutil.rmtree(host.disk / "out")
        assert host.etcd.running and not any((host.disk / "tmp").iterdir())

    on_shared_disk(tmp_path, newest_peer, scene)


@pytest.mark.extended
def test_a_filling_disk_gets_its_backups_and_says_what_has_yielded(tmp_path: Path, newest_peer: Peer) -> None:
    def scene(host: SharedDisk) -> None:
        host.say(INIT)
        host.set_memory(is_plentiful=True)
        host.leave_free(host.used_bytes * 8 // 92)
        with host.unharmed("the run"):
            said = host.say("run --now", WARNINGS)
        assert "kept in memory" in said and "no drill" in said and "scratch_dir" in said

        host.leave_free(2 * DATABASE_BYTES)
        as_pod = (str(shutil.which("unshare")), "--pid", "--fork", "--mount-proc")
        assert "is reserved for etcd" in host.say("snapshot save var/lib/saved.db", SAVE_FAILED, before=as_pod)

        assert "is reserved for etcd" in host.say("defragment", NO_ROOM)
        by_hand = (str(shutil.which("env")), f"BACKSTAY_HOST_ROOT={tmp_path / 'near'}")  # a root without a manifest
        assert "not enough free space" in host.say("ctl defrag", 1, before=by_hand)

        host.leave_free(200 * MIB)
        (host.disk / "kubelet").mkdir()
        (host.disk / "kubelet/config.yaml").write_text("evictionHard:\n  nodefs.available: 190Mi\n")
        host.set_memory(is_plentiful=False)
        said = host.say("run --now", WARNINGS)
        assert "no drill" in said and "the kubelet evicts pods" in said, said

        assert "the kubelet evicts pods below" in host.say("doctor --only space -o json", WARNINGS)

        settings = tmp_path / "backstay.toml"
        settings.write_text(f'scratch_dir = "{tmp_path}"\n{settings.read_text()}')
        assert "contains all data" in host.say("run --now")
        assert len(list(tmp_path.glob("near/manifests/*/*"))) == 3

    on_shared_disk(tmp_path, newest_peer, scene)


@pytest.mark.extended
def test_a_spool_without_room_stops_and_the_next_backup_frees_it(tmp_path: Path, newest_peer: Peer) -> None:
    def scene(host: SharedDisk) -> None:
        def spooled_bytes() -> int:
            with contextlib.suppress(FileNotFoundError):
                return sum(file.stat().st_size for file in host.disk.glob("backstay/*/archive-*/runs/**/*"))
            return spooled_bytes()

        host.say(f"{INIT} --archive 7d")
        host.say("backup near")
        host.set_memory(is_plentiful=True)
        with host.start("archive near --scale 20") as archive:
            try:
                for _ in range(8):
                    host.client.kv.put(b"/changing", os.urandom(MIB))
                eventually(lambda: spooled_bytes() > 8 * MIB)
                host.leave_free(host.used_bytes // 4)
                assert any("the archive spool" in line for line in archive.stdout or ())
                assert Path(f"/proc/{archive.pid}/oom_score_adj").read_text() == "1000\n"
                host.say("backup near")
                eventually(lambda: 0 < spooled_bytes() < MIB)
                host.client.kv.put(b"/changing", os.urandom(MIB))
                eventually(lambda: spooled_bytes() > MIB)
            finally:
                archive.kill()

    on_shared_disk(tmp_path, newest_peer, scene)


@pytest.mark.extended
def test_every_command_refuses_a_destination_whose_disk_is_not_mounted(tmp_path: Path, newest_peer: Peer) -> None:
    def scene(host: SharedDisk) -> None:
        host.say(INIT)
        for name in ("nas", "other"):
            (tmp_path / name).mkdir()
        host.replace_file("/etc/fstab", f"server:/backups {tmp_path}/nas nfs defaults 0 0\n")
        for line in ("snapshot save nas/", "copy near nas", "snapshot rotate nas --keep 1d --copy-to other"):
            assert "is not mounted" in host.say(line, errors.StorageAbsent.kind.exit_status, SAVE_FAILED)
        assert not any((tmp_path / "nas").iterdir()) and any((tmp_path / "other").iterdir())

        mount("-t", "tmpfs", "none", tmp_path / "other")
        assert "all earlier backups are missing" in host.say("snapshot rotate other --keep 1d", WARNINGS)

    on_shared_disk(tmp_path, newest_peer, scene)


@pytest.mark.extended
def test_an_encrypted_rotation_puts_no_plain_snapshot_on_its_destination(tmp_path: Path, newest_peer: Peer) -> None:
    """The destination has room for only one file, and memory for none."""

    def scene(host: SharedDisk) -> None:
        (tmp_path / "nas").mkdir()
        mount("-t", "tmpfs", "-o", f"size={DATABASE_BYTES * 3 // 2}", "none", tmp_path / "nas")
        host.set_memory(is_plentiful=False)
        host.say(f"snapshot rotate nas --keep 1d --encrypt-to {identity_of(os.urandom(32)).public}")

    on_shared_disk(tmp_path, newest_peer, scene)
