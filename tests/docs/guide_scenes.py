"""The hosts on which the guide's sessions run: a scratch kubeadm layout with one thing wrong, the thing that a page is about."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme

from backstay.cli.app import run
from backstay.cluster.certificates import PkiOptions, make_plan, write_certificates
from backstay.doctor.probes.machine import PROGRAMS
from backstay.durable import LocalDisk
from backstay.host import DiskSpace, LocalHost
from backstay.runtime.machine import SANDBOX_VARIABLE
from backstay.store.durable import open_store
from backstay.testing import Etcd
from tests.docs.course_scenes import course, course_living, course_served
from tests.docs.guide_runner import SERVED
from tests.docs.key_scenes import key_holders
from tests.docs.member_scenes import one_member_differs, three_hosts_lost, two_hosts_gone
from tests.docs.process_scenes import killed_for_memory, suspended_etcd, waiting_manager
from tests.docs.readme_scenes import deleted_namespace, first_hour, first_night, set_up
from tests.docs.retention_scenes import two_a_day, two_a_day_marked
from tests.docs.shop_scenes import shop_backups, shop_folder
from tests.support.etcd.small_member import SmallMember
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.incidents.emptied_disk import emptied_control_plane
from tests.support.incidents.full_disk import damage_pages, fill_disk, free_space, small_disk
from tests.support.incidents.recoveries import fill, outgrow_the_first_segment
from tests.support.samples import golden
from tests.support.server.durable_stores import put

NOBODY_LISTENS = 1
BACKUP = "backup/etcd-backup-20261120-180000.db"
FLAGS = ("--name=control-plane", "--data-dir=/var/lib/etcd", "--initial-cluster=control-plane=http://127.0.0.1:2380")

_STRANGER = """
import socket, sys
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
sys.stdin.read()
"""

Scene = Callable[[Path, pytest.MonkeyPatch], Iterator[None]]


def nothing(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """For commands that look at no host."""
    yield


def dead_etcd(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Sound data, and no process."""
    _host(root, patch)
    yield


def damaged(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Pages of the database are overwritten."""
    _host(root, patch)
    _damage(root)
    yield


def destroyed_database(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A backup, and a data directory whose log has later writes but whose database is empty."""
    member = SmallMember()
    member.put("early", 100)
    (root / "backup").mkdir(parents=True)
    member.backup(root / "backup/etcd.db")
    member.put("late", 250)
    (member.directory(root / "var/lib/etcd", first=50) / "member/snap/db").touch()
    yield


def full_disk(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Nothing left on the disk; the data is sound."""
    _host(root, patch, available=0)
    yield


def full_disk_damaged(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Nothing left on the disk, and pages of the database are overwritten."""
    _host(root, patch, available=0)
    _damage(root)
    yield


def wrong_flag(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The manifest has a value that etcd refuses."""
    _host(root, patch, "--quota-backend-bytes=8G")
    yield


def over_quota(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The database is as large as its quota."""
    _host(root, patch, "--quota-backend-bytes=16384")
    yield


def expired_certificate(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The server's certificate was valid until three days ago."""
    _host(root, patch, *_certificate(root, not_after=datetime.now(UTC) - timedelta(days=3, hours=1)))
    yield


def expired_certificates(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """All certificates of etcd were valid until yesterday; their authority and its key are beside them."""
    pki = root / "etc/kubernetes/pki"
    wish = PkiOptions(pki, ("cp1",), days=1)
    write_certificates(make_plan(wish, datetime.now(UTC) - timedelta(days=2)), LocalDisk(), os.urandom)
    files = ("cert-file", "server.crt"), ("key-file", "server.key"), ("trusted-ca-file", "ca.crt")
    _host(root, patch, *(f"--{flag}=/etc/kubernetes/pki/etcd/{name}" for flag, name in files))
    yield


def wrong_certificate(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The server's key belongs to another certificate."""
    _host(root, patch, *_certificate(root))
    other = trustme.CA().issue_cert("127.0.0.1")
    other.private_key_pem.write_to_path(str(root / "etc/kubernetes/pki/etcd/server.key"))
    yield


def taken_port(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """Somebody else listens where etcd should."""
    # On a scratch root only processes count whose arguments lie below it.
    program = root / "usr/sbin/haproxy"
    program.parent.mkdir(parents=True)
    program.symlink_to(Path(sys.executable).resolve())
    command = [str(program), "-I", "-S", "-c", _STRANGER]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as stranger:
        assert stranger.stdout is not None
        _host(root, patch, port=int(stranger.stdout.readline()))
        yield
        stranger.communicate("")


def friday_evening(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A real control plane with the README's set-up. Its disk filled up, which damaged the database; there is room again."""
    peer = peers.peer(peers.VERSIONS[-1])
    patch.setenv("PATH", str(peer.etcd.parent))
    patch.setenv(SANDBOX_VARIABLE, str(root))
    (root / "mnt").mkdir(parents=True)
    with small_disk(root / "var/lib") as is_mounted, ControlPlane(root, peer, starts=is_mounted) as plane:
        if not is_mounted:
            plane.write_manifest("etcd", plane.etcd_command("--quota-backend-bytes=8388608"))
            plane.kubelet.go_on()
        plane.wait_ready()
        outgrow_the_first_segment(plane)
        fill(plane, 300)
        set_up(root)
        fill_disk(plane)
        damage_pages(plane)
        free_space(plane)
        plane.kubelet.go_on()
        yield


def emptied_disk(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A real etcd has founded a new cluster on an emptied disk; a real Kubernetes' backup of the old one is there."""
    peer = peers.newest()
    patch.setenv("PATH", str(peer.etcd.parent))
    with emptied_control_plane(root, peer, root / BACKUP):
        yield


def one_store(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The directory of an embedded store that was stopped; the cluster that it becomes ends with the scene."""
    patch.setenv("PATH", str(peers.peer(peers.VERSIONS[-1]).etcd.parent))
    (root / "var/lib").mkdir(parents=True)
    store = open_store(root / "var/lib/store")
    for number in range(100):
        put(store, f"key-{number}", "value" * 20)
    store.close()
    try:
        yield
    finally:
        place = root / "var/lib/three"
        if (place / "cluster.json").exists():
            run(["cluster", "down", "--directory", str(place), "--quiet"], {})


def rehearsal(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A machine with an etcd and a backup; the cluster that is played with ends with the scene."""
    patch.setenv("PATH", str(peers.peer(peers.VERSIONS[-1]).etcd.parent))
    patch.setenv("TMPDIR", str(root))
    for name in ("backup", "srv"):
        (root / name).mkdir(parents=True)
    (root / "backup/etcd.db").write_bytes(golden.snapshot("3.4.23"))
    try:
        yield
    finally:
        place = root / "srv/lab"
        if (place / "cluster.json").exists():
            run(["cluster", "down", "--directory", str(place), "--quiet"], {})


def served_store(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The embedded store, empty, served."""
    with Etcd(in_process=True) as etcd:
        root.mkdir()
        (root / SERVED).write_text(etcd.address)
        yield


def served_backup(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A backup with one key of three revisions, served."""
    (root / "backup").mkdir(parents=True)
    with Etcd(in_process=True) as etcd:
        with etcd.client() as client:
            for value in (b"blue", b"green", b"red"):
                client.kv.put(b"color", value)
        etcd.snapshot(root / "backup/etcd.db")
    with Etcd(flags={"from": str(root / "backup/etcd.db")}) as etcd:
        (root / SERVED).write_text(etcd.address)
        yield


def automated(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """A served cluster after its first backup to three places, of which `far` has no repository."""
    for place in ("srv/near", "srv/far", "srv/files", "etc/backstay", "var/lib/node_exporter"):
        (root / place).mkdir(parents=True)
    patch.setenv("PATH", "/nowhere")  # the page shows a maintainer without an etcd to drill on
    with Etcd(in_process=True) as etcd:
        with etcd.client() as client:
            for number in range(20):
                client.kv.put(f"/registry/configmaps/default/settings-{number}".encode(), b"value" * 50)
        (root / "backstay.toml").write_text(_AUTOMATED.format(root=root, address=etcd.address))
        patch.chdir(root)
        assert run(["init", "near", "--new-identity", "operator.key", "--recovery-kit", "kit-near"], {}) == 0
        assert run(["run", "--once"], {}) == 3
        yield


_AUTOMATED = """\
state_dir = "{root}/var/lib/backstay"

[repositories.near]
location = "{root}/srv/near"
site = "fra"

[repositories.far]
location = "{root}/srv/far"
site = "ams"

[repositories.files]
form = "plain"
location = "{root}/srv/files"
site = "fra"
recipients = ["age1mwp9q5q40wk7kczq4txyh9t4nkckc0vmzlt0p2ec87ml7uykcq6qtljyct"]

[clusters.payments]
endpoints = ["http://{address}"]
tier = "critical"
site = "fra"
repositories = ["near", "far", "files"]
"""


SCENES: Mapping[str, Scene] = {
    "automated": automated,
    "course": course,
    "course-served": course_served,
    "course-living": course_living,
    "nothing": nothing,
    "first-hour": first_hour,
    "first-night": first_night,
    "deleted-namespace": deleted_namespace,
    "dead-etcd": dead_etcd,
    "damaged": damaged,
    "destroyed-database": destroyed_database,
    "full-disk": full_disk,
    "full-disk-damaged": full_disk_damaged,
    "wrong-flag": wrong_flag,
    "over-quota": over_quota,
    "expired-certificate": expired_certificate,
    "expired-certificates": expired_certificates,
    "wrong-certificate": wrong_certificate,
    "taken-port": taken_port,
    "suspended-etcd": suspended_etcd,
    "killed-for-memory": killed_for_memory,
    "waiting-manager": waiting_manager,
    "friday-evening": friday_evening,
    "emptied-disk": emptied_disk,
    "three-hosts-lost": three_hosts_lost,
    "one-member-differs": one_member_differs,
    "two-hosts-gone": two_hosts_gone,
    "one-store": one_store,
    "served-store": served_store,
    "served-backup": served_backup,
    "two-a-day": two_a_day,
    "two-a-day-marked": two_a_day_marked,
    "shop-backups": shop_backups,
    "key-holders": key_holders,
    "rehearsal": rehearsal,
    "shop-folder": shop_folder,
}


@contextmanager
def scene(name: str, root: Path) -> Iterator[None]:
    """The host of a scene, below `root`."""
    with pytest.MonkeyPatch.context() as patch:
        yield from SCENES[name](root, patch)


def _host(
    root: Path, patch: pytest.MonkeyPatch, *flags: str, available: int = 1_500_000_000, port: int = NOBODY_LISTENS
) -> None:
    scheme = "https" if any(flag.startswith("--cert-file") for flag in flags) else "http"
    url = f"{scheme}://127.0.0.1:{port}"
    urls = (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
    command = "".join(f"        - {flag}\n" for flag in ("etcd", *FLAGS, *urls, *flags))
    manifest = root / "etc/kubernetes/manifests/etcd.yaml"
    manifest.parent.mkdir(parents=True)
    manifest.write_text(
        "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec:\n  containers:\n    - name: etcd\n"
        f"      image: registry.k8s.io/etcd:3.6.16-0\n      command:\n{command}"
    )
    golden.unpack("3.5.35/killed", root / "var/lib/etcd")
    (root / "var/lib/etcd").chmod(0o700)
    (root / "backup").mkdir()
    programs = root / "usr/bin"
    programs.mkdir(parents=True, exist_ok=True)
    for name in PROGRAMS:
        (programs / name).touch()
    (root / BACKUP).write_bytes(golden.snapshot("3.6.16"))
    disk = LocalHost.disk

    def of_the_story(self: LocalHost, path: Path) -> DiskSpace | None:
        found = disk(self, path)
        if found is None or not path.is_relative_to(root / "var"):
            return found
        return replace(found, mount_point=str(root / "var/lib"), total=2_100_000_000, available=available)

    patch.setattr(LocalHost, "disk", of_the_story)


def _damage(root: Path) -> None:
    with (root / "var/lib/etcd/member/snap/db").open("r+b") as database:
        for page in range(2, database.seek(0, 2) // 4096, 3):
            database.seek(page * 4096)
            database.write(b"\xde\xad" * 100)


def _certificate(root: Path, not_after: datetime | None = None) -> tuple[str, ...]:
    pki = root / "etc/kubernetes/pki/etcd"
    pki.mkdir(parents=True)
    authority = trustme.CA()
    issued = authority.issue_cert("127.0.0.1", not_after=not_after) if not_after else authority.issue_cert("127.0.0.1")
    authority.cert_pem.write_to_path(str(pki / "ca.crt"))
    (pki / "server.crt").write_bytes(issued.cert_chain_pems[0].bytes())
    issued.private_key_pem.write_to_path(str(pki / "server.key"))
    (pki / "server.key").chmod(0o600)
    place = "/etc/kubernetes/pki/etcd"
    files = (f"--cert-file={place}/server.crt", f"--key-file={place}/server.key", f"--trusted-ca-file={place}/ca.crt")
    return (*files, "--client-cert-auth=true")
