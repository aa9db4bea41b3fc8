"""etcd's own words lead to their cause, as each release writes them."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.commands.explain.etcd_messages import find_message
from backstay.doctor import signatures
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.subjects.last_words import etcd_log
from backstay.host import Listener, LockHolder, Process
from backstay.host.journald import without_origin
from backstay.host.logs import parse_log
from tests.unit.doctor.healthy import FACTS, facts, log_of

WRITTEN = Path(__file__).parents[2] / "data" / "etcd_refusals.tsv"
"""Release, code of the finding, and the line that this release wrote when it was broken so."""
READ = (
    (
        "data-newer",
        '{"msg":"invalid downgrade; server version is lower than determined cluster version"}',
    ),
    (
        "data-newer",
        '{"error":"cannot detect storage schema version: version \\"3.7.0\\" is not supported"}',
    ),
    (
        "v2-content",
        '{"msg":"illegal v2store content","error":"detected disallowed custom content in v2store"}',
    ),
    ("log-too-old", "panic: unmarshal should never fail"),
    (
        "learners-kept",
        '{"msg":"failed to validate","error":"membership: too many learner members in cluster"}',
    ),
    (
        "member-went-back",
        "panic: tocommit(90) is out of range [lastIndex(59)]. Was the raft log corrupted, truncated, or lost?",
    ),
    (
        "already-member",
        '{"error":"member 910c50af has already been bootstrapped"}',
    ),
    (
        "already-member",
        '{"error":"error validating peerURLs {ClusterID:1}: member count is unequal"}',
    ),
    (
        "member-removed",
        '{"msg":"server error","error":"the member has been permanently removed from the cluster"}',
    ),
    ("cluster-mismatch", '{"msg":"request cluster ID mismatch","local-member-cluster-id":"1"}'),
    (
        "member-differs",
        '{"error":"3d3fd6c4fcef3ecd found data inconsistency with peers"}',
    ),
    ("release-apart", '{"error":"incompatible with current running cluster"}'),
    (
        "discovery-failed",
        "etcdmain: discovery token was already used",
    ),
    (
        "discovery-failed",
        '{"error":"error setting up initial cluster: error querying DNS SRV records for _etcd-server"}',
    ),
    (
        "processor-unsupported",
        '{"msg":"running etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is set"}',
    ),
    ("processor-unsupported", "etcd on unsupported platform without ETCD_UNSUPPORTED_ARCH=arm set"),
    (
        "database-behind-snapshot",
        "recovering backend from snapshot error: failed to find database snapshot file (snap: snapshot file doesn't exist)",
    ),
    ("out-of-memory", "etcd.service: A process of this unit has been killed by the OOM killer."),
    ("closed-to-etcd", '{"msg":"listener failed","err":"open /etc/etcd/peer.key: permission denied"}'),
)
"""Of etcd's sources and of reports."""
EMPTIED = facts(
    live=None,
    stored=StoredFacts(Path("db"), None, problem=errors.SourceNotFound("there is none")),
    lock=LockHolder(1),
    disk_error="/d: Structure needs cleaning",
    processes=(Process(7, "nginx", ("nginx",), 0),),
    listeners=(Listener("0.0.0.0", 2379, 7),),
)


def reason_in(line: str, of: Facts) -> str:
    """The code of the finding about a log with this line."""
    (found,) = etcd_log.examine(replace(of, log=log_of("log", [line])))
    return found.code


def written() -> list[tuple[str, str]]:
    rows = (line.split("\t", 2) for line in WRITTEN.read_text().splitlines())
    return [(code, line) for _, code, line in rows]


@pytest.mark.parametrize(("code", "line"), [*written(), *READ])
def test_a_line_proves_its_cause(code: str, line: str) -> None:
    assert signatures.match(signatures.OF_ETCD, line, EMPTIED).proves.code == code
    assert find_message(line) is not None, "explain reads the same table"


def test_lines_from_before_the_last_good_start_do_not_count() -> None:
    old, new = "listen tcp: bind: address already in use", "panic: unmarshal should never fail"
    words = parse_log("log", [old, '"msg":"ready to serve client requests"', new])
    assert words.lines == (new,)


def test_a_full_disk_that_has_room_again_is_no_reason() -> None:
    line = "write /var/lib/etcd/member/wal/0.tmp: no space left on device"
    assert reason_in(line, EMPTIED) == "last-failure-solved"
    assert EMPTIED.data_disk is not None
    full = replace(EMPTIED, data_disk=replace(EMPTIED.data_disk, available=0))
    assert reason_in(line, full) == "disk-full"


@pytest.mark.parametrize(("minutes", "holds"), [(-5, True), (5, False)], ids=["edited before", "edited since"])
def test_a_line_says_nothing_about_settings_that_were_edited_since(minutes: int, holds: bool) -> None:
    line, written = "flag provided but not defined: -debug", datetime(2026, 11, 20, 18, 0, tzinfo=UTC)
    edited = replace(EMPTIED, changed=written + timedelta(minutes=minutes))
    assert reason_in(f"{written.isoformat()} {line}", edited) == ("flag-unknown" if holds else "last-failure-solved")


@pytest.mark.parametrize(("minutes", "holds"), [(-5, True), (5, False)], ids=["edited before", "edited since"])
@pytest.mark.parametrize("earlier", [[], ['{"ts":"2026-11-20T17:00:00Z","msg":"closed etcd server"}']])
def test_a_last_line_without_a_time_is_as_new_as_its_file(earlier: list[str], minutes: int, holds: bool) -> None:
    """It had the time of the last run, so doctor called a flag repaired that somebody had just mistyped."""
    modified = datetime(2026, 11, 20, 18, 0, tzinfo=UTC)
    log = parse_log("etcd.log", [*earlier, "flag provided but not defined: -debug", "Usage:"], modified)
    (found,) = etcd_log.examine(replace(EMPTIED, log=log, changed=modified + timedelta(minutes=minutes)))
    assert found.code == ("flag-unknown" if holds else "last-failure-solved")


def test_a_port_that_is_free_again_is_no_reason() -> None:
    line = "listen tcp 127.0.0.1:2379: bind: address already in use"
    ended = replace(EMPTIED, listeners=(Listener("0.0.0.0", 22, 7),), connections=())
    assert reason_in(line, ended) == "last-failure-solved"
    assert reason_in(line, replace(ended, connections=FACTS.connections)) == "port-taken", (
        "an outgoing connection has the port"
    )


def test_a_line_of_the_journal_keeps_its_time_and_loses_its_origin() -> None:
    (line,) = map(without_origin, ["2026-12-24T18:30:07+0100 cp1 etcd[222]: panic: failed to create WAL"])
    words = parse_log("journalctl -u etcd", [line, "main.main()"])
    assert words.lines == ("panic: failed to create WAL", "main.main()")
    assert words.times == (datetime(2026, 12, 24, 17, 30, 7, tzinfo=UTC),) * 2


def test_lines_of_a_container_runtime_and_of_k0s_are_read_as_etcd_wrote_them() -> None:
    line = '{"msg":"discovery failed"}'
    quoted = line.replace('"', '\\"')
    assert parse_log("log", [f"2026-12-24T11:56:14.621Z stderr F {line}"]).lines == (line,)
    assert line in parse_log("log", [f'time="x" level=info msg="{quoted}" component=etcd']).lines[0]


@pytest.mark.parametrize("row", signatures.ALL, ids=lambda row: row.phrases[0])
def test_explain_knows_every_message_of_the_table(row: signatures.Signature) -> None:
    for words in row.phrases:
        assert find_message(words.replace(" ... ", " x ") + "x") is not None, words
