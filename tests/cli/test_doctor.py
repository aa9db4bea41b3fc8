"""`backstay doctor` as an administrator types it, with nothing alive: clear words, one cause, and nothing changed."""

import hashlib
import json
import os
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.cli.output.diagnosis import as_text
from backstay.errors.suggest import OWN, READ_ONLY
from backstay.formats import schema
from backstay.formats.bbolt import build
from backstay.formats.mvcc import KeyValue, Record, RevisionKey, encode_record
from tests.support.commands.command_kinds import kinds_of
from tests.support.incidents import doctor_units
from tests.support.incidents.doctor_triggers import TRIGGERS
from tests.support.incidents.screen_size import excess_of
from tests.support.samples import golden

pytestmark = pytest.mark.slow

MANIFEST = """
apiVersion: v1
kind: Pod
metadata: {name: etcd}
spec:
  containers:
    - name: etcd
      image: registry.k8s.io/etcd:3.6.16-0
      command:
        - etcd
        - --name=control-plane
        - --data-dir=/var/lib/etcd
        - --listen-client-urls=http://127.0.0.1:%(port)d
        - --advertise-client-urls=http://127.0.0.1:%(port)d
        - --initial-cluster=control-plane=http://127.0.0.1:2380
      volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
  volumes: [{name: data, hostPath: {path: /var/lib/etcd}}]
"""
NOBODY_LISTENS = 1
"""A port that no server of ours ever takes."""


def doctor(root: Path, *arguments: str) -> int:
    return run(["doctor", *arguments], {"BACKSTAY_HOST_ROOT": str(root), "PATH": os.environ["PATH"]})


def report(root: Path, capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, dict[str, Any]]:
    status = doctor(root, *arguments, "-o", "json", "--quiet")
    return status, json.loads(capsys.readouterr().out)


def codes(said: dict[str, Any]) -> set[str]:
    return {finding["code"] for finding in said["findings"]}


def fingerprint(root: Path) -> str:
    """Of every name, mode and byte below `root`."""
    digest = hashlib.sha256()
    for path in sorted(root.rglob("*")):
        digest.update(f"{path.relative_to(root)} {path.lstat().st_mode:o}\n".encode())
        if path.is_file():
            digest.update(path.read_bytes())
    return digest.hexdigest()


@pytest.fixture
def host(tmp_path: Path) -> Path:
    """A scratch kubeadm host whose etcd was killed; the data directory is sound."""
    root = tmp_path / "host"
    manifest = root / "etc/kubernetes/manifests/etcd.yaml"
    manifest.parent.mkdir(parents=True)
    manifest.write_text(MANIFEST % {"port": NOBODY_LISTENS})
    data = root / "var/lib/etcd"
    golden.unpack("3.5.35/killed", data)
    data.chmod(0o700)
    return root


def test_a_host_without_etcd_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    status, said = report(tmp_path, capsys, "--only", "installation")
    assert status == 4
    assert said["cause"] == "no-installation"
    assert "--endpoints" in said["findings"][0]["remedy"]


def test_a_dead_etcd_with_sound_data_is_named(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    status, said = report(host, capsys, "--skip", "clock,space")
    assert status == 4
    assert said["cause"] == "etcd-not-running"
    assert {"etcd-not-running", "member-unreachable", "no-backup"} <= codes(said)
    assert not codes(said) & {"database-damaged", "no-database", "no-log", "log-damaged"}


def test_damage_of_the_database_explains_the_rest(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    database = host / "var/lib/etcd/member/snap/db"
    with database.open("r+b") as file:
        for page in range(2, file.seek(0, 2) // 4096, 3):
            file.seek(page * 4096)
            file.write(b"\xde\xad" * 100)
    status, said = report(host, capsys, "--skip", "clock,space")
    assert (status, said["cause"]) == (4, "database-damaged")
    assert said["next_command"] == "sudo backstay recover"
    assert {each["remedy"] for each in said["findings"] if each["code"] in said["explains"]} == {
        "run `sudo backstay recover`"
    }


def test_a_manifest_that_does_not_parse_is_named_and_not_fatal(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (host / "etc/kubernetes/manifests/etcd.yaml").write_text("kind: [Pod\n")
    status, said = report(host, capsys, "--skip", "clock,space")
    assert status == 4
    assert "installation-unreadable" in codes(said)


def test_two_data_directories_are_named(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    unit = host / "etc/systemd/system/etcd.service"
    unit.parent.mkdir(parents=True)
    unit.write_text("[Service]\nExecStart=/usr/bin/etcd --data-dir=/srv/etcd --listen-client-urls=http://127.0.0.1:1\n")
    golden.unpack("3.5.1/killed", host / "srv/etcd")
    _, said = report(host, capsys, "--skip", "clock,space")
    assert "several-installations" in codes(said)


def test_nothing_is_changed(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = fingerprint(host)
    doctor(host)
    doctor(host, "--fix", "--dry-run")
    capsys.readouterr()
    assert fingerprint(host) == before


def test_the_probe_removes_what_it_wrote(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = fingerprint(host)
    status = doctor(host, "--only", "sync-latency", "--probe")
    capsys.readouterr()
    assert status in (0, 3, 4)
    assert fingerprint(host) == before


@pytest.mark.extended
def test_fix_sets_modes_after_it_was_agreed_to(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = host / "var/lib/etcd"
    data.chmod(0o777)
    _, said = report(host, capsys, "--only", "permissions", "--fix", "--dry-run")
    assert said["plan"] == [f"set the mode of {data} to 0700"]
    assert data.stat().st_mode & 0o777 == 0o777
    assert doctor(host, "--only", "permissions", "--fix", "--yes") == 0
    capsys.readouterr()
    assert data.stat().st_mode & 0o777 == 0o700
    assert doctor(host, "--only", "permissions") == 0
    assert doctor(host, "--only", "permissions", "--undo", "--yes") == 3
    assert data.stat().st_mode & 0o777 == 0o777
    assert doctor(host, "--undo", "--yes") == errors.RepairRefused.kind.exit_status


def test_the_answer_begins_with_the_cause_and_ends_with_the_next_command(
    host: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    doctor(host, "--skip", "clock,space", "--quiet")
    lines = capsys.readouterr().out.rstrip().splitlines()
    assert lines[0].startswith("CAUSE: etcd is not running")
    assert lines[-1].startswith("NEXT:  ")


@pytest.mark.parametrize(
    "arguments",
    [
        ["--only", "nonsense"],
        ["--fix", "--undo"],
        ["--cause", "port-taken"],
        ["--fix", "--cause", "nonsense"],
        ["--data-dir", ".", "--snapshot", "x.db"],
    ],
)
def test_wrong_flags_are_usage_errors(tmp_path: Path, arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert doctor(tmp_path, *arguments) == 2
    assert "next:" in capsys.readouterr().err


def test_a_snapshot_alone_is_judged(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "snapshot.db"
    path.write_bytes(golden.snapshot("3.7.3"))
    assert report(tmp_path, capsys, "--snapshot", str(path))[0] == 0
    path.write_bytes(golden.damaged("05-flip-in-value"))
    status, said = report(tmp_path, capsys, "--snapshot", str(path))
    assert (status, said["cause"]) == (4, "database-damaged")
    assert said["sentence"].startswith("The snapshot is corrupt")
    assert said["next_command"].startswith(f"backstay snapshot verify {path}")
    assert not any(word in json.dumps(said["findings"]) for word in ("member", "data directory"))
    assert doctor(tmp_path, "--snapshot", str(tmp_path / "absent.db")) == 12


@pytest.mark.parametrize("name", ["3.5.35-middle-flip", "3.5.35-wal-gone"])
def test_a_damaged_data_directory_alone_is_judged(
    name: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    data = golden.unpack(f"damaged-dirs/{name}", tmp_path / "data")
    status, said = report(tmp_path, capsys, "--data-dir", str(data), "--skip", "permissions,space")
    assert (status, said["cause"]) == (4, "database-damaged")


def test_a_lost_database_that_etcd_rebuilds_from_its_log_needs_no_recovery(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    data = golden.unpack("damaged-dirs/3.5.35-db-gone", tmp_path / "data")
    status, said = report(tmp_path, capsys, "--data-dir", str(data), "--skip", "permissions,space")
    assert (status, said["cause"]) == (3, "none")
    assert "directory-no-database" in codes(said)


def test_large_values_of_a_snapshot_are_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "large.db"
    records = [Record(RevisionKey(2, 0), KeyValue(b"/registry/configmaps/default/big", 2, 2, 1, bytes(600 << 10)))]
    pages: list[bytes] = []
    elements = [encode_record(each) for each in records]
    buckets = [(name, elements if name == schema.KEY else []) for name in schema.BUCKETS]
    built = build(buckets, pages.extend)
    path.write_bytes(built.meta_pages + b"".join(pages))
    status, said = report(tmp_path, capsys, "--snapshot", str(path), "--only", "large-keys")
    assert status == 3
    (finding,) = said["findings"]
    assert (finding["code"], finding["subject"]) == ("key-large", "/registry/configmaps/default/big")


@pytest.mark.extended
def test_the_places_that_the_configuration_has_for_this_etcd_are_known(
    host: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    configuration = tmp_path / "backstay.toml"
    text = f"""
        [repositories.near]
        location = "{tmp_path}/near"
        [clusters.own]
        endpoints = ["http://127.0.0.1:%d/"]
        tier = "production"
        repositories = ["near"]
    """
    configuration.write_text(text % (NOBODY_LISTENS + 1))
    assert "no-backup" in codes(report(host, capsys)[1])  # those of another etcd are none of this one
    configuration.write_text(text % NOBODY_LISTENS)
    assert "no-backup" in codes(report(host, capsys)[1])  # the directory of the repository does not exist yet
    (tmp_path / "near").mkdir()
    assert "no-backup" in codes(report(host, capsys)[1])  # an empty directory: the disk is not mounted
    (tmp_path / "near" / "backstay.json").touch()
    _, said = report(host, capsys)
    assert "no-backup" not in codes(said)
    assert "`backstay status`" in said["looked_at"][-1]
    configuration.write_text("[")
    assert "no-backup" in codes(report(host, capsys)[1])  # a mistake in it keeps nobody from being helped


def test_without_a_person_only_the_named_cause_is_repaired(host: Path, capsys: pytest.CaptureFixture[str]) -> None:
    manifest = host / "etc/kubernetes/manifests/etcd.yaml"
    copy = manifest.with_suffix(".bak")
    copy.write_bytes(manifest.read_bytes())
    for options in (("--yes",), ("--yes", "--cause", "port-taken"), ("--dry-run",)):
        assert report(host, capsys, "--only", "manifests", "--fix", *options)[1]["outcome"] is None
        assert copy.exists()
    status, said = report(host, capsys, "--only", "manifests", "--fix", "--yes", "--cause", "manifest-copy")
    assert (status, said["cause"], said["outcome"]["state"], copy.exists()) == (0, "none", "repaired", False)


def test_every_answer_fits_on_one_screen() -> None:
    for code, make in TRIGGERS.items():
        lines = as_text(make(), doctor_units.said(make()), None, verbose=False).splitlines()
        assert len(lines) <= 20, code
        assert not excess_of("\n".join(lines), members=1), code
        prose = [line for line in lines if "  " not in line[len("CAUSE: ") :]]  # a link has one line, however long
        assert not any(line.endswith(" ...") for line in prose), f"the advice for {code} is cut"


def test_every_answer_is_a_harmless_command_or_says_what_a_person_must_do() -> None:
    for code, make in TRIGGERS.items():
        answer = doctor_units.said(make())
        kinds = kinds_of(answer.next_command)
        assert None not in kinds, code
        assert not answer.decision or kinds <= {READ_ONLY, OWN}, code
        assert answer.decision or answer.cause == "none" or kinds - {READ_ONLY}, code
