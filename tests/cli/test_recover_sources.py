"""`backstay recover` chooses its source. A real etcd makes the data once; each test puts some of it on a host, and plans."""

import gzip
import io
import itertools
import json
import os
import random
import re
import shutil
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.commands.recover.reports import loss_text
from backstay.cli.context import Call
from backstay.errors import ExitStatus
from backstay.formats.mvcc import encode_key_value
from backstay.host.discovery import discover
from backstay.host.discovery.identity import is_from_other_etcd
from backstay.kube.objects import Settings, open_objects
from backstay.kube.objects.revision_times import moments_around
from backstay.recover.bootstrap.survivors import end_of_log
from backstay.recover.sources.rows import SourceRow
from backstay.resolve.point_in_time import dated_revision
from backstay.sources import Selection
from backstay.sources.open import open_direct
from backstay.text.values import Revision
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness.sampling import Sample
from tests.support.hosts.kubelet import PKI
from tests.support.hosts.past_host import HOUR, LATE, ORDERS, Host, Past, host, past, problems
from tests.support.incidents.emptied_disk import authority_of, kubernetes_backup
from tests.support.samples import golden

pytestmark = pytest.mark.slow

__all__ = ["host", "past"]


@pytest.mark.extended
def test_a_backup_and_the_log_lose_nothing_and_the_runners_up_say_what_they_would_lose(host: Host) -> None:
    host.has_directory("crashed", is_damaged=True)
    first, last = host.has_file("first.db", 2), host.has_file("last.db", 1)
    before = sorted(host.plane.root.rglob("*"))
    plan = host.plan()
    assert (plan["source"], plan["why_incomplete"]) == (f"{last} + the WAL in {host.data}", "")
    assert plan["revision_before"] == host.past.revisions["crashed"]
    assert [(row["options"], row["lost_seconds"], row["lost_revisions"]) for row in plan["sources"]] == [
        (f"--from {last} --roll-forward", 0, 0),
        (f"--from {last}", HOUR, LATE),
        (f"--from {first}", 2 * HOUR, LATE + 5),
    ]
    assert [step["name"] for step in plan["steps"]][:3] == ["check", "stop", "restore"]
    assert host.run("recover", "--plan", "-v") == 0
    assert "Data loss: none\n" in host.out
    assert f"1 h, {LATE} revisions" in host.out
    assert sorted(host.plane.root.rglob("*")) == before


def test_the_question_hides_details_but_no_warning(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.has_directory("crashed", is_damaged=True)
    first, _ = host.has_file("first.db", 2), host.has_file("last.db", 1)
    plan = host.plan("--from", first)
    routine = plan["routine_notices"]
    warnings = [notice for notice in plan["notices"] if notice not in routine]
    assert routine and any("last.db has newer data" in warning for warning in warnings)

    monkeypatch.setattr("sys.stdin", io.StringIO("n\nn\n"))
    assert host.run("recover", "--from", first) == ExitStatus.INTERRUPTED
    assert [notice for notice in plan["notices"] if notice in host.err] == warnings
    assert "Recover? (-v shows the steps and 1 other restore source)" in host.err
    assert "Other sources" not in host.err

    assert host.run("recover", "--from", first, "-v") == ExitStatus.INTERRUPTED
    assert all(text in host.err for text in (*plan["notices"], "Other sources", "Recover? [y/N]"))


def test_an_answer_does_not_cover_data_that_has_returned_during_the_question(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.has_file("first.db", 2)
    monkeypatch.setattr(Call, "confirm", lambda *_: host.has_directory("crashed"))
    assert host.run("recover") == errors.RecoveryOvertaken.kind.exit_status
    assert "no longer matches the plan" in host.err
    assert not host.plane.path("/var/lib/backstay/recover").exists()


def test_a_named_backup_is_taken_as_it_is_with_a_line_about_the_log(host: Host) -> None:
    host.has_directory("crashed", is_damaged=True)
    first = host.has_file("first.db", 2)
    plan = host.plan("--from", first)
    assert plan["revision_before"] == host.past.revisions["first.db"]
    assert (plan["sources"][0]["lost_revisions"], plan["sources"][0]["lost_seconds"]) == (LATE + 5, 2 * HOUR)
    assert f"rolling forward would add {LATE + 5} revisions" in plan["notices"][0]
    assert f"`sudo backstay recover --from {first} --roll-forward`" in plan["notices"][0]
    assert host.plan("--from", first, "--roll-forward")["revision_before"] == host.past.revisions["crashed"]
    other = host.has_file("filled.db", 1)
    assert (
        host.run("recover", "--plan", "--from", other, "--roll-forward") == errors.RollForwardUnproven.kind.exit_status
    )
    assert "omit --roll-forward" in host.err


def test_the_directory_of_another_etcd_is_no_source_even_while_that_is_down(host: Host) -> None:
    beside = host.has_directory("crashed", 1, "etcd-events")
    assert host.plan("--data-dir", host.data)["source"] == str(beside)

    units = host.plane.path("/etc/systemd/system")
    (units / "multi-user.target.wants").mkdir(parents=True)
    (units / "multi-user.target.wants/etcd-events.service").symlink_to("../etcd-events.service")
    flags = "--data-dir=/var/lib/etcd-events --listen-client-urls=http://127.0.0.1:1"
    (units / "etcd-events.service").write_text(f"[Service]\nExecStart=/usr/bin/etcd {flags}\n")
    assert host.run("recover", "--plan", "--data-dir", host.data) == errors.SourceNotFound.kind.exit_status
    assert host.plan("--data-dir", host.data, "--from", beside)["source"] == str(beside)


def test_a_folder_stands_for_its_newest_good_file(host: Host) -> None:
    host.has_directory("crashed", is_damaged=True)
    first, last = host.has_file("first.db", 1, "etcd-20241120.db"), host.has_file("last.db", 2, "etcd-20241121.db")
    os.truncate(host.has_file("last.db", 0, "etcd-20241122.db"), 9000)
    assert host.plan("--from", last.parent)["source"] == str(last)
    assert host.plan("--from", last.parent, "--at", "2024-11-20")["source"] == str(first)


def cut_off(log: Path) -> None:
    content = log.read_bytes()
    log.write_bytes(content[: content.index(b"default/00031")])


def overwritten(log: Path) -> None:
    with log.open("r+b") as file:
        file.seek(file.read(1 << 20).index(b"default/00031"))
        file.write(b"DEFAULT")


def without_reserve(log: Path) -> None:
    """What is left if somebody deletes the newest file: the file before it ends with its last record."""
    content = log.read_bytes().rstrip(b"\0")
    log.write_bytes(content + bytes(-len(content) % 8))


@pytest.mark.parametrize("harm", [cut_off, overwritten, without_reserve])
def test_nothing_is_promised_unless_the_log_has_its_end(host: Host, harm: Callable[[Path], None]) -> None:
    harm(next((host.has_directory("born", is_damaged=True) / "member/wal").glob("*.wal")))
    host.has_file("young.db", 1)
    plan = host.plan()
    assert plan["revision_before"] > 30
    assert plan["why_incomplete"]
    assert plan["sources"][0]["lost_revisions"] is None


def test_a_whole_directory_and_a_log_from_the_first_start_need_no_backup(host: Host) -> None:
    host.has_directory("crashed")
    assert [host.plan()[field] for field in ("source", "why_incomplete")] == [str(host.data), ""]
    host.has_directory("born", is_damaged=True)
    assert [host.plan()[field] for field in ("source", "why_incomplete")] == [f"the WAL in {host.data}", ""]


def test_a_database_without_a_log_is_better_than_an_older_backup(host: Host) -> None:
    host.has_directory("used")
    shutil.rmtree(host.data / "member/wal")
    shutil.copyfile(host.past.place / "last.db", host.data / "member/snap/db")
    host.has_file("first.db", -1)
    plan = host.plan()
    assert (plan["snapshot"], plan["why_incomplete"]) == (str(host.data / "member/snap/db"), "the member has no WAL")


@pytest.mark.extended
@pytest.mark.parametrize("has_old", [False, True])
@pytest.mark.parametrize("own", ["", "empty", "used", "crashed"])
def test_the_best_source_is_the_same_whatever_else_lies_around(
    own: str, has_old: bool, past: Past, tmp_path: Path, capsys: pytest.CaptureFixture[str], sample: Sample
) -> None:
    """Each subset of misleading sources, and each of the member's states, gives the newest data of the real cluster.

    If somebody has written to the cluster on the emptied disk, both are offered.
    """
    misleading: dict[str, Callable[[Host], object]] = {
        "an older backup that was copied here just now": lambda host: host.has_file("first.db", -9),
        "a raised revision": lambda host: host.has_file("raised.db", -5),
        "a restore that was never used": lambda host: host.has_directory("raised", -6, "etcd-new"),
        "the timer's backup of the empty cluster": lambda host: host.has_file("empty.db", -1),
        "a later backup of it": lambda host: host.has_file("used.db", -2),
        "another cluster": lambda host: host.plane.path("/backup/gold.db").write_bytes(golden.snapshot("3.6.16")),
        "a truncated file": lambda host: os.truncate(host.has_file("last.db", 0.5, "cut.db"), 9000),
        "a recovery that was undone": lambda host: host.has_directory("raised", -3, "etcd.recovered-20231114T000000Z"),
    }
    subsets = [chosen for count in range(len(misleading) + 1) for chosen in itertools.combinations(misleading, count)]
    random.Random(f"{own} {has_old}").shuffle(subsets)
    for number, chosen in enumerate(sample(subsets, 128)):
        (directory := tmp_path / str(number)).mkdir()
        host = Host(past, directory, capsys)
        host.has_file("last.db", 1)
        if own:
            host.has_directory(own, 0 if own == "crashed" else -4, is_damaged=own == "crashed")
        if has_old:
            host.has_directory("crashed", 0, "etcd.old", is_damaged=True)
        for name in chosen:
            misleading[name](host)
        expected = past.revisions["crashed" if has_old or own == "crashed" else "last.db"]
        rival = [past.revisions["used.db"]] if own == "used" or "a later backup of it" in chosen else []
        assert host.offered() == [expected, *rival], chosen
        shutil.rmtree(directory)


def test_the_plan_says_why_the_empty_cluster_is_not_used(host: Host) -> None:
    host.has_directory("empty")
    last, empty = host.has_file("last.db", 2), host.has_file("empty.db", 1)
    plan = host.plan()
    assert plan["source"] == str(last)
    assert (plan["sources"][0]["lost_seconds"], plan["sources"][0]["lost_revisions"]) == (None, None)
    assert all("the cluster is empty" in problems(plan)[str(path)] for path in (host.data, empty))


def test_a_directory_that_was_moved_aside_never_proves_that_nothing_is_lost(host: Host) -> None:
    old = host.has_directory("crashed", 1, "etcd.before-recover-20231114T000000Z")
    plan = host.plan()
    assert plan["source"] == str(old)
    assert "was moved aside or copied" in plan["why_incomplete"]


@pytest.mark.parametrize("hours", [-5, 2, 30 * 24])
def test_nobody_guesses_between_two_filled_clusters(host: Host, hours: int, monkeypatch: pytest.MonkeyPatch) -> None:
    last, filled = host.has_file("last.db", hours), host.has_file("filled.db", 1)
    assert host.run("recover", "--plan") == errors.SourceUnclear.kind.exit_status
    assert all(f"`sudo backstay recover --from {path}`" in host.err for path in (last, filled))
    assert (
        f"{ORDERS + 10} keys; the other sources are missing {ORDERS + 10} of them or have different values" in host.err
    )
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("click.prompt", lambda *_, **__: 2)
    assert host.plan()["source"] == str(last)
    assert host.run("recover", "--yes") == errors.SourceUnclear.kind.exit_status


def test_a_chosen_directory_does_not_lose_nothing_while_a_backup_has_other_data(host: Host) -> None:
    host.has_repository(with_key=False)
    host.has_directory("used")
    assert host.run("recover", "--yes") == errors.SourceUnclear.kind.exit_status
    plan = host.plan("--from", host.data)
    assert "has different data" in plan["why_incomplete"]
    assert plan["missing_keys"] == ORDERS + 10


@pytest.mark.parametrize(("key", "hint"), [(b"default/00031", "before the log"), (b"late-7", "after the backup")])
@pytest.mark.parametrize("is_named", [False, True])
def test_a_damaged_value_comes_from_the_backup_or_the_log(host: Host, key: bytes, hint: str, is_named: bool) -> None:
    database = host.has_directory("crashed") / "member/snap/db"
    with open_direct(str(database)) as source:
        item = next(item for item in source.items(Selection()) if item.key.endswith(key))
    right, wrong = (encode_key_value(one) for one in (item, item._replace(value=bytes(len(item.value)))))
    database.write_bytes(database.read_bytes().replace(right, wrong))
    last = host.has_file("last.db", 1)
    plan = host.plan(*(("--from", host.data) if is_named else ()))
    assert (plan["source"], plan["why_incomplete"]) == (f"{last} + the WAL in {host.data}", ""), hint


def test_the_backup_of_an_installation_with_another_authority_is_not_chosen(host: Host) -> None:
    real = kubernetes_backup(host.plane.path("/backup/real.db"))
    last = host.has_file("last.db", 1)
    manifest = host.plane.manifests / "kube-apiserver.yaml"
    flag = f"- kube-apiserver\n    - --client-ca-file={PKI}/ca.crt\n"
    manifest.write_text(manifest.read_text().replace("- kube-apiserver\n", flag, 1))
    plan = host.plan()
    assert plan["source"] == str(last)
    assert "a different certificate authority" in problems(plan)[str(real)]
    (host.plane.path(PKI) / "ca.crt").write_bytes(authority_of(real))
    last.unlink()
    assert host.plan()["source"] == str(real)


@pytest.mark.extended(after=5)
@pytest.mark.parametrize(
    ("line", "why"),
    [
        # With another compaction, no hash shows that this log is of the same history.
        (
            "last=1,5 revision=60 hash=0 compacted=7 data=whole",
            "the Raft logs of only 1 of 3 members could be compared",
        ),
        ("last=1,5 revision=1 hash=0 compacted=7 data=whole", "the Raft logs of only 1 of 3 members could be compared"),
        (
            "last=1,5 revision=0 hash=0 compacted=-1 data=damaged",
            "the Raft logs of only 1 of 3 members could be compared",
        ),
        ("last={term},5 revision=0 hash=0 compacted=-1 data=damaged log=whole", ""),
        (
            "member=2 last=1,5 revision=60 hash=0 compacted=7 data=whole",
            "the Raft logs of only 1 of 3 members could be compared",
        ),
        ("last=9,900 revision=0 hash=0 compacted=-1 data=damaged", "cp2 has later Raft log entries"),
    ],
)
def test_with_several_members_nothing_is_promised_without_the_sound_logs_of_a_majority(
    host: Host, line: str, why: str
) -> None:
    second, third = free_ports(2)
    members = f"{host.plane.name}={host.plane.peer_url},cp2=http://127.0.0.1:{second},cp3=http://127.0.0.1:{third}"
    host.plane.write_manifest("etcd", host.plane.etcd_command(initial_cluster=members))
    host.has_directory("crashed", is_damaged=True)
    host.has_file("last.db", 1)
    end = end_of_log(host.data / "member/wal")  # the source lists only this member, so the other one borrows its id
    plan = host.plan(
        "--seen", f"cp2 member={end.owner.node_id:x} cluster=1 {line.format(term=end.last.term)} state=stopped"
    )
    assert (plan["why_incomplete"], plan["sources"][0]["lost_revisions"]) == (why, None if why else 0)


def test_a_host_without_usable_data_names_what_it_has(host: Host) -> None:
    assert host.run("recover", "--yes") == ExitStatus.SOURCE_UNREACHABLE
    assert "did not find a data directory, a repository in backstay.toml" in host.err
    host.has_directory("crashed", is_damaged=True)
    empty = host.has_file("empty.db", 1)
    assert host.run("recover", "--yes") == ExitStatus.SOURCE_UNREACHABLE
    assert f"{host.data}: " in host.err
    assert f"{empty}: the cluster is empty" in host.err


@pytest.mark.extended
def test_a_repository_gives_its_last_backup_before_the_empty_cluster(host: Host) -> None:
    host.has_repository()
    host.has_directory("empty")
    for words in ((), ("--from", host.near, "-i", host.kit)):
        assert host.plan(*words)["revision_before"] == host.past.revisions["last.db"]
    assert ["the cluster is empty" in problem for problem in problems(host.plan("--from", "near")).values()] == [True]
    assert host.plan("--from", "near@latest")["revision_before"] == host.past.revisions["empty.db"]
    host.has_directory("crashed", is_damaged=True)
    plan = host.plan()
    assert (plan["revision_before"], plan["why_incomplete"]) == (host.past.revisions["crashed"], "")
    assert sorted(path.name for path in host.data.parent.iterdir()) == ["etcd"]


def test_at_gives_exactly_that_state(host: Host) -> None:
    host.has_repository()
    host.has_directory("crashed", is_damaged=True)
    first = host.json("list", "near")[0]["id"]
    for words in (("--from", "near"), ()):
        plan = host.plan(*words, "--at", f"{first}@30")
        assert plan["revision_before"] == 30
        assert f"would add {host.past.revisions['crashed'] - 30} revisions" in plan["notices"][0]
    assert host.run("recover", "--plan", "--from", "near", "--at", f"{first}@30", "--roll-forward") == ExitStatus.USAGE


def test_a_key_is_asked_for_only_if_the_best_source_needs_it(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.has_repository(with_key=False)
    host.has_directory("crashed", is_damaged=True)
    assert host.run("recover", "--plan") == errors.KeyUnavailable.kind.exit_status
    assert "specify operator.key or this repository's recovery kit" in host.err
    with monkeypatch.context() as terminal:
        terminal.setattr("sys.stdin.isatty", lambda: True)
        terminal.setattr("backstay.cli.key_question._read_hidden", lambda: str(host.kit))
        assert host.plan()["revision_before"] == host.past.revisions["crashed"]
    packed = host.plane.path("/backup/etcd-snapshot.db.gz")
    packed.write_bytes(gzip.compress(host.has_file("first.db", 2).read_bytes()))
    packed.with_name("first.db").unlink()
    plan = host.plan()
    assert plan["source"] == f"{packed} + the WAL in {host.data}"
    assert not plan["why_incomplete"]  # the fingerprints show that the backups have nothing more
    shutil.rmtree(host.place / "state")
    assert host.run("recover", "--plan") == errors.KeyUnavailable.kind.exit_status
    assert f"`sudo backstay recover --from {packed} --roll-forward`" in host.err


def test_a_source_that_cannot_be_reached_is_named(host: Host) -> None:
    host.has_repository()
    shutil.rmtree(host.near)
    host.has_file("first.db", 2)
    plan = host.plan()
    assert "does not exist" in problems(plan)["near"]
    assert plan["notices"][0].startswith("near has newer data")
    assert plan["missing_keys"] == 5
    host.config.write_text("[repositories")
    assert "backstay.toml" in problems(host.plan())


def test_a_time_in_the_history_of_a_file_is_taken_as_kube_get_takes_it(host: Host) -> None:
    real = kubernetes_backup(host.place / "real.db")
    with open_direct(str(real)) as source, open_objects(source, Settings()) as objects:
        middle = Revision(source.revision - 60)
        at = moments_around(objects, [middle])[middle].after
        expected = dated_revision(objects, at, datetime.now(UTC))
        assert expected is not None
        assert expected < source.revision
    assert host.plan("--from", real, "--at", at)["revision_before"] == expected


def test_a_log_in_its_own_directory_is_found_also_after_both_were_moved_aside(host: Host) -> None:
    host.plane.write_manifest(
        "etcd", host.plane.etcd_command("--wal-dir=/var/lib/log"), mounts={"/var/lib": "/var/lib", PKI: PKI}
    )
    host.has_file("last.db", 1)
    for suffix in (".old", ""):
        data = host.has_directory("crashed", 0.5 if suffix else 0, f"etcd{suffix}", is_damaged=True)
        (data / "member/wal").rename(data.with_name(f"log{suffix}"))
        plan = host.plan()
        assert plan["snapshot_log"] == str(data.with_name(f"log{suffix}"))
        assert (plan["revision_before"], bool(plan["why_incomplete"])) == (host.past.revisions["crashed"], bool(suffix))


def test_a_distribution_gets_its_own_snapshot_with_the_log(host: Host) -> None:
    shutil.rmtree(host.plane.path("/etc/kubernetes"))
    server = host.plane.path("/var/lib/rancher/k3s/server/db")
    (server / "snapshots").mkdir(parents=True)
    host.has_directory("crashed", is_damaged=True).rename(server / "etcd")
    snapshot = host.has_file("last.db", 1).rename(server / "snapshots/etcd-snapshot-node-1699996400")
    assert host.run("recover", "-o", "json") == ExitStatus.WARNINGS, host.err
    assert f"{snapshot} + the WAL in {server / 'etcd'}" in host.err
    prepared = json.loads(host.out)
    assert prepared["revision_before"] == host.past.revisions["crashed"]
    assert host.run("snapshot", "verify", prepared["file"]) == 0


@pytest.mark.parametrize("option", ["--from", "--join", "--leave"])
def test_an_empty_variable_does_not_start_a_recovery(host: Host, option: str) -> None:
    assert host.run("recover", option, "", "--yes") == ExitStatus.USAGE
    assert f"{option} is empty" in host.err


def test_a_named_backup_claims_no_loss_that_a_newer_file_contradicts(host: Host) -> None:
    host.has_directory("born")
    host.has_file("last.db", 1)
    plan = host.plan("--from", host.has_file("born.db", 2))
    assert plan["sources"][0]["lost_revisions"] is None
    assert any("last.db has newer data" in notice for notice in plan["notices"])


def test_a_file_of_a_remote_etcd_is_told_from_those_of_an_etcd_with_default_names(tmp_path: Path) -> None:
    (tmp_path / "etc/systemd/system").mkdir(parents=True)
    (tmp_path / "etc/systemd/system/etcd.service").write_text(
        "[Service]\nExecStart=/usr/bin/etcd --data-dir /var/lib/etcd\n"
    )
    etcd = discover(tmp_path).chosen
    endpoints = ("", "http://127.0.0.1:2379", "http://10.0.0.1:2379", "http://10.0.0.2:2379")
    assert [is_from_other_etcd(endpoint, etcd, {"10.0.0.1"}) for endpoint in endpoints] == [False, False, False, True]


@pytest.mark.extended(after=3)
@pytest.mark.parametrize("name", ["young.db", "filled.db"], ids=["of this history", "of an earlier cluster"])
@pytest.mark.parametrize("with_key", [True, False])
def test_an_imported_old_file_changes_no_plan(host: Host, name: str, with_key: bool) -> None:
    host.has_directory("crashed")
    host.configure()
    assert host.run("backup", "near", "--from", host.has_file("last.db", 1)) == 0, host.err
    folder = host.place / "cron"
    folder.mkdir()
    shutil.copy(host.past.place / name, folder / "etcd-20200101-020000.db")
    assert host.run("import", folder, "near") == 0, host.err
    if not with_key:
        host.key.unlink()
    plan = host.plan()
    assert (plan["source"], plan["why_incomplete"]) == (str(host.data), "")


def test_a_storage_that_was_not_read_is_not_called_empty(host: Host) -> None:
    host.has_repository()
    host.near.rename(host.place / "unmounted")
    assert host.run("recover", "--plan") != 0
    assert host.err.startswith("Error: near could not be read: ")


def test_the_copies_of_a_newer_backup_share_one_notice(host: Host) -> None:
    host.has_directory("born")
    for name in ("near.db", "far.db"):
        host.has_file("last.db", 1, called=name)
    plan = host.plan("--from", host.has_file("born.db", 2))
    (notice,) = (notice for notice in plan["notices"] if "has newer data" in notice)
    assert notice.endswith("; the same applies to 1 other source")


def test_a_loss_of_unknown_length_begins_at_the_time_of_the_backup() -> None:
    row = SourceRow(
        name="near", kind="backup", options="", time="2020-03-04T02:00:05+00:00", revision=1, lost_revisions=85
    )
    assert re.fullmatch("85 revisions, written after 4 Mar.* 02:00:05 UTC", loss_text(row, ""))
