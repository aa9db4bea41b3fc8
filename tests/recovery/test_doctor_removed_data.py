"""etcd serves from its open files after somebody has removed them. doctor says so, and its advice keeps every write."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.hosts import supervised_hosts
from tests.support.hosts.supervised_hosts import Host
from tests.support.incidents.busy_machine import judged
from tests.support.incidents.generated_incidents import RELEASES, Incident, Site, staged


def keep_directories(host: Host) -> None:
    """etcd lists these two every 30 seconds, and ends if one is missing. A test must not race against that."""
    for name in ("snap", "wal"):
        (host.data / "member" / name).mkdir(parents=True, exist_ok=True)


def delete(host: Host, part: str = "member") -> None:
    move(host, part)
    shutil.rmtree(host.root / "moved")


def delete_log(host: Host) -> None:
    delete(host, "member/wal")


def move(host: Host, part: str = "member") -> None:
    (host.data / part).rename(host.root / "moved")
    keep_directories(host)


def replace_by_copy(host: Host) -> None:
    move(host)
    shutil.copytree(host.root / "moved/snap", host.data / "member/snap", dirs_exist_ok=True)


def doctor(host: Host) -> dict[str, Any]:
    return json.loads(host.backstay("doctor", "-o", "json").out)


def evidence(host: Host) -> list[str]:
    return [found["evidence"] for found in doctor(host)["findings"] if found["code"] == "data-removed"]


def segments(host: Host) -> list[Path]:
    return list(host.data.glob("member/wal/*.wal"))


def fill_a_segment(host: Host) -> None:
    with host.client() as client:
        while len(segments(host)) == 1:
            client.kv.put(b"/filler", os.urandom(1_000_000))
            client.kv.compact(client.kv.delete_range(b"/filler").header.revision)


def restart(host: Host) -> None:
    host.stop()
    host.start()
    host.wait_serving()


def contain(host: Host, monkeypatch: pytest.MonkeyPatch, more_mounts: str = "") -> None:
    """Restart etcd as docker does: in a mount namespace of its own, in which its data directory is a bind mount."""
    apart = (shutil.which("unshare") or "false", "--mount", "--propagation", "private")
    if subprocess.run([*apart, "true"], check=False).returncode:
        pytest.skip("only root can give etcd a mount namespace")
    data, via = host.data, host.root / "via"
    via.mkdir()
    mounts = f"mount --bind {data} {via}; mount -t tmpfs none {data.parent}; mkdir {data}; mount --bind {via} {data};"
    script = ("sh", "-ec", f'{mounts} {more_mounts} exec "$@"', "container")
    monkeypatch.setattr(supervised_hosts, "MORTAL", (*supervised_hosts.MORTAL, *apart, *script))
    restart(host)
    (file,) = host.root.glob("var/lib/docker/containers/*/config.v2.json")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"State": {"Running": True, "Pid": host.process.pid}}))


def named_link(host: Host) -> Path:
    (found,) = evidence(host)
    (link,) = re.findall(r"/proc/\d+/fd/\d+", found)
    return Path(link)


def assert_that_the_advice_saves_all(site: Site) -> None:
    host, file = site.subject, site.subject.root / "saved.db"
    site.write()
    said = doctor(host)
    assert (said["cause"], said["repair"]) == ("wrong-directory", None)
    assert said["decision"].startswith("do not stop or restart etcd")

    site.run("snapshot", "save", file)
    source = ("--join", site.others[0].plane.endpoint) if site.others else ("--from", file)
    site.run("recover", *source, "--cluster-name", host.name, "--yes")
    assert (host.served(30), judged(doctor(host))["cause"]) == (site.acknowledged, "none")


CASES = [
    Incident("unit", 1, RELEASES[0]),
    Incident("unit", 3, RELEASES[1]),
    Incident("pod", 1, RELEASES[2]),
    Incident("pod", 3, RELEASES[0]),
]


@pytest.mark.parametrize("remove", [delete, replace_by_copy, delete_log])
@pytest.mark.parametrize("incident", CASES, ids=str)
def test_the_advice_saves_what_only_the_process_has(
    incident: Incident, remove: Callable[[Host], None], tmp_path: Path
) -> None:
    with staged(incident, tmp_path) as site:
        remove(site.subject)
        assert_that_the_advice_saves_all(site)


@pytest.mark.parametrize("release", RELEASES)
def test_an_older_segment_that_a_start_needs_is_missed(release: str, tmp_path: Path) -> None:
    with staged(Incident("unit", 1, release), tmp_path) as site:
        fill_a_segment(site.subject)
        assert not evidence(site.subject)
        min(segments(site.subject)).unlink()
        assert_that_the_advice_saves_all(site)


@pytest.mark.parametrize("release", RELEASES)
def test_raft_snapshots_are_missed_if_a_start_needs_them(release: str, tmp_path: Path) -> None:
    with staged(Incident("unit", 1, release), tmp_path) as site:
        host = site.subject
        host.set("snapshot-count", "20")
        host.set("max-wals", "1")
        restart(host)
        fill_a_segment(host)
        site.write(45)
        host.set("snapshot-count", None)
        restart(host)
        host.plane.wait_for(lambda: len(segments(host)) == 1, "etcd does not delete its first segment")
        assert not evidence(host)

        for file in host.data.glob("member/snap/*.snap"):
            file.unlink()
        if release.startswith("3.7"):
            assert not evidence(host)
            restart(host)
            assert host.served(30) == site.acknowledged
        else:
            assert_that_the_advice_saves_all(site)


@pytest.mark.parametrize(("part", "file"), [("member", "snap/db"), ("member/wal", "*.wal")])
@pytest.mark.parametrize("setup", ["unit", "pod", "container"])
def test_a_directory_that_is_moved_back_needs_nothing_else(setup: str, part: str, file: str, tmp_path: Path) -> None:
    with staged(Incident(setup, 1, RELEASES[0], "defragment"), tmp_path) as site:
        host = site.subject
        assert not evidence(host)
        move(host, part)
        assert named_link(host).samefile(max((host.root / "moved").glob(file)))
        shutil.rmtree(host.data / part)
        (host.root / "moved").rename(host.data / part)
        assert not evidence(host)


@pytest.mark.parametrize(("part", "file"), [(".", "member/snap/db"), ("member", "snap/db"), ("member/wal", "*.wal")])
def test_files_that_have_left_the_volume_of_a_container_are_missed(
    part: str, file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with staged(Incident("container", 1, RELEASES[1]), tmp_path) as site:
        host = site.subject
        contain(host, monkeypatch)
        assert not evidence(host)
        move(host, part)
        assert named_link(host).samefile(max((host.root / "moved").glob(file)))
        assert doctor(host)["decision"].startswith("do not stop or restart etcd")
        shutil.rmtree(host.data / part)
        (host.root / "moved").rename(host.data / part)
        assert not evidence(host)


def test_a_link_to_another_volume_of_a_container_is_no_removal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with staged(Incident("container", 1, RELEASES[1]), tmp_path) as site:
        host = site.subject
        host.stop()
        fast, inside = (host.data / "member/wal").rename(host.root / "fast"), host.data.parent / "log"
        (host.data / "member/wal").symlink_to(inside)
        contain(host, monkeypatch, f"mkdir {inside}; mount --bind {fast} {inside};")
        assert (host.served(30), evidence(host)) == (site.acknowledged, [])


@pytest.mark.parametrize("remove", [delete, replace_by_copy])
def test_an_older_etcd_cannot_send_a_removed_database_but_the_copy_has_all(
    remove: Callable[[Host], None], tmp_path: Path
) -> None:
    """These releases open the database again for a snapshot, by its path."""
    with staged(Incident("unit", 1, "3.5.1"), tmp_path) as site:
        host, file = site.subject, tmp_path / "saved.db"
        remove(host)
        site.write()
        printed = host.backstay("snapshot", "save", file)
        assert printed.status and "`sudo backstay doctor` on its host" in printed.err and not file.exists()

        shutil.copyfile(named_link(host), file)
        site.run("recover", "--from", file, "--skip-hash-check", "--cluster-name", host.name, "--yes")
        assert host.served(30) == site.acknowledged


def test_the_plan_says_that_a_removed_database_cannot_be_kept(tmp_path: Path) -> None:
    with staged(Incident("unit", 1, RELEASES[1]), tmp_path) as site:
        host, file = site.subject, tmp_path / "saved.db"
        site.run("snapshot", "save", file)

        def plan() -> str:
            return " ".join(host.backstay("recover", "--from", file, "--plan").out.split())

        assert "a rollback will not restore it" not in plan()
        delete(host)
        assert "its database is missing from the data directory" in plan()
        assert "a rollback will not restore it" in plan()


def test_deleted_files_are_neither_called_kept_nor_rolled_back_to(tmp_path: Path) -> None:
    with staged(CASES[0], tmp_path) as site:
        host, file = site.subject, site.subject.root / "saved.db"
        delete(host)
        site.run("snapshot", "save", file)
        assert "Old data:  there is no database to keep" in host.backstay("recover", "--from", file, "--plan").out
        site.run("recover", "--from", file, "--cluster-name", host.name, "--yes")
        assert "no old data" in host.backstay("recover", "--rollback", "--cluster-name", host.name, "--yes").err
        assert host.served(30) == site.acknowledged
