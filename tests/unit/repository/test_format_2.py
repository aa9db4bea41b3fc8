"""Format 2 can grow: unknown fields are ignored and kept, unknown features are refused, and all of it is signed."""

import json
from dataclasses import asdict, replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.copy.transfer import copy_repository
from backstay.backups.create.host_state import WriterState
from backstay.backups.repair.recovery_kit import open_remains
from backstay.backups.retention.sweep import plan_sweep
from backstay.crypto.object_encryption import ObjectClass, SealWriter, decode_header
from backstay.crypto.signatures import SigningKey, read_document
from backstay.durable import LocalDisk
from backstay.formats.break_kind import BreakKind
from backstay.history.repository_holds import hold_findings
from backstay.repository.compression import pack
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.segments import append, delete_covered, read_record
from backstay.repository.repository import Repository, open_repository
from backstay.repository.retention.break_holds import (
    carry_hold,
    open_breaks,
    read_break_holds,
    recovery_that_released,
    same_holds,
)
from backstay.repository.trust.update import put_trust
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import BEGIN, SampleRepository, small_history
from tests.support.backups.signed_documents import resigned
from tests.support.samples.golden_documents import (
    ENTRIES,
    PUBLIC,
    RELEASES,
    documented_repository,
    documents_in,
    meaning_of,
)
from tests.support.services.memory_store import MemoryStore

GOLDEN = Path(__file__).parents[2] / "data/repository"
each_kind = pytest.mark.parametrize(
    "kind",
    [
        "repository",
        "trust",
        "manifest",
        "hold",
        "hold-release",
        "release",
        "record",
        "tag",
        "verification",
        "proof",
        "write-off",
        "confirmation",
        "heartbeat",
    ],
)


@pytest.fixture
def repo() -> SampleRepository:
    return documented_repository()


def last_document(repo: SampleRepository, kind: str) -> tuple[str, SigningKey]:
    """The name of a document of this kind, and the key that has signed it."""
    documents = documents_in(repo.store)
    name = max(name for name, text in documents.items() if f'"document":"{kind}"' in text)
    return name, repo.root if f'\n{{"key":"{repo.root.public}' in documents[name] else repo.writer


def add_fields(value: Any) -> None:
    """Give each object in `value` an unknown field. The names in `revoked` are lineages, not fields."""
    if isinstance(value, dict):
        add_fields([item for name, item in value.items() if name != "revoked"])
        value["added_later"] = {"a": None, "runs": [{"b": 1}]}
    elif isinstance(value, list):
        for item in value:
            add_fields(item)


def golden_repository(format: int) -> SampleRepository:
    """Load the golden documents of a format. They are signed with the keys that every `SampleRepository` has."""
    repo = SampleRepository(plaintext=True)
    repo.store = MemoryStore(repo.clock)
    for name, text in json.loads((GOLDEN / f"format-{format}-documents.json").read_text()).items():
        repo.store.put(name, text.encode())
    return repo


def switch(repo: SampleRepository) -> None:
    put_trust(repo.repository(), repo.root, now=repo.now)


@pytest.mark.parametrize("format", [1, 2])
def test_the_golden_documents_keep_their_meaning(format: int) -> None:
    golden = golden_repository(format).store
    assert_every_fact(open_repository(golden, ()))
    assert all(meaning_of(golden).values())


def test_the_kinds_of_breaks_keep_their_stored_names() -> None:
    stored = {"went-back", "other-history", "keys-lost", "all-keys-lost", "reverted", "new-hosts"}
    assert {kind.code for kind in BreakKind} == stored


def test_every_fact_is_read_as_it_was_written(repo: SampleRepository) -> None:
    assert all('"format":2,' in text for text in documents_in(repo.store).values())
    assert_every_fact(repo.repository())


def test_every_fact_of_format_1_survives_the_upgrade() -> None:
    repo = golden_repository(1)
    switch(repo)
    assert_every_fact(repo.repository())


def assert_every_fact(opened: Repository) -> None:
    assert read_catalogue(opened).points[0].public == PUBLIC
    assert set(read_releases(opened)) == RELEASES
    assert set(ENTRIES) < set(read_record(opened, "prod").entries)
    repeated, ended = sorted(read_break_holds(opened), key=recovery_that_released)
    assert recovery_that_released(ended) == "8e9e"
    assert ended.break_kind is repeated.break_kind is BreakKind.KEYS_LOST
    assert same_holds(ended, [repeated]) == [repeated]


def test_a_hold_of_format_1_and_its_repetition_in_format_2_end_together() -> None:
    repo = golden_repository(1)
    opened = repo.repository()
    (old,) = open_breaks(opened)
    new = carry_hold(opened, old, repo.catalogue().points[0], repo.writer, entropy=repo.entropy)
    assert same_holds(old, open_breaks(opened)) == [new]
    assert same_holds(new, open_breaks(opened)) == [old]


def test_a_damaged_hold_is_reported_and_stops_a_sweep_but_hides_no_break(repo: SampleRepository) -> None:
    opened = repo.repository()
    (hold,) = open_breaks(opened)
    repo.store.put("holds/0123456789abcdef", b"garbage")
    assert open_breaks(opened) == [hold]
    assert ["cannot read one of the holds" in finding.evidence for finding in hold_findings(opened, "near")] == [
        True,
        False,
    ]
    with pytest.raises(errors.ObjectDamaged):
        plan_sweep(opened, now=repo.now)


@pytest.mark.parametrize("format", [1, 2])
def test_a_break_is_still_known_when_all_trust_documents_are_lost(format: int, tmp_path: Path) -> None:
    repo = golden_repository(format)
    whole = repo.repository()
    (hold,) = open_breaks(whole)
    for blob in repo.store.list("trust/"):
        repo.store.delete(blob.name)
    remains = open_remains(repo.store, whole.id, [repo.root.public], (), WriterState(tmp_path, whole.id, LocalDisk()))
    assert [found.id for found in open_breaks(remains)] == [hold.id]


def test_the_salt_of_a_manifest_is_32_random_bytes() -> None:
    repo = SampleRepository()
    repo.public = PUBLIC
    repo.entropy = lambda size: b"r" * size
    assert decode_header(repo.back_up(small_history()).manifest.sealed, "").salt == b"r" * 32


def test_a_reason_is_only_a_text(repo: SampleRepository) -> None:
    release = Release(BEGIN, ("a",), reason="all deleted keys are back after the hold 5d1c9f3a77e2b014")
    put_release(repo.repository(), release, repo.writer, repo.entropy)
    assert release in read_releases(repo.repository())


@each_kind
def test_unknown_fields_are_ignored_and_copied(repo: SampleRepository, kind: str) -> None:
    name, key = last_document(repo, kind)
    store = resigned(repo, name, key, add_fields)
    assert meaning_of(store) == meaning_of(repo.store)
    copy = MemoryStore()
    copy_repository(open_repository(store, ()), copy, progress=SilentProgress())
    assert documents_in(copy) == {name: text for name, text in documents_in(store).items() if "turns/" not in name}


def test_unknown_fields_in_the_private_part_are_ignored(repo: SampleRepository) -> None:
    opened = repo.repository()
    (point,) = repo.catalogue().points
    facts = facts_of(opened, point)
    seal = SealWriter(ObjectClass.MANIFEST, opened.id, None, bytes(32))
    sealed = seal.header + seal.finish(pack(json.dumps({**asdict(facts), "added_later": 1}).encode()))
    assert facts_of(opened, replace(point, sealed=sealed)) == facts


@each_kind
def test_an_unknown_feature_is_refused_by_name(repo: SampleRepository, kind: str) -> None:
    store = resigned(repo, *last_document(repo, kind), lambda fields: fields.update(features=["time-travel"]))
    with pytest.raises(errors.RepositoryNewer, match="time-travel"):
        meaning_of(store)


@pytest.mark.parametrize("kind", ["manifest", "hold", "hold-release", "release", "tag", "verification"])
def test_an_unknown_feature_stops_a_sweep(repo: SampleRepository, kind: str) -> None:
    store = resigned(repo, *last_document(repo, kind), lambda fields: fields.update(features=["time-travel"]))
    with pytest.raises(errors.RepositoryNewer, match="time-travel"):
        plan_sweep(open_repository(store, ()), now=repo.now)


@pytest.mark.parametrize("kind", ["hold-release", "release", "record", "tag"])
def test_the_feature_of_a_key_that_is_not_trusted_stops_nothing(repo: SampleRepository, kind: str) -> None:
    name, _ = last_document(repo, kind)
    store = resigned(repo, name, SigningKey(bytes(32)), lambda fields: fields.update(features=["time-travel"]))
    assert meaning_of(store)["points"] == meaning_of(repo.store)["points"]


@each_kind
def test_a_change_of_any_field_fails_the_signature(repo: SampleRepository, kind: str) -> None:
    name, key = last_document(repo, kind)
    body, signature = documents_in(resigned(repo, name, key, add_fields))[name].splitlines()
    fields = json.loads(body)

    def read(values: dict[str, Any]) -> None:
        read_document(f"{json.dumps(values, separators=(',', ':'))}\n{signature}\n".encode(), name)

    read(fields)
    for field in fields:
        with pytest.raises(errors.SignatureWrong):
            read({**fields, field: "changed"})


@pytest.mark.parametrize(
    ("comparison", "problem"),
    [
        ("continues", errors.ObjectDamaged),
        ({}, errors.ObjectDamaged),
        ({"outcome": "replaces", "other": "not-an-id"}, errors.ObjectDamaged),
        ({"outcome": "continues", "number": -1}, errors.ObjectDamaged),
        ({"outcome": "overtakes"}, errors.RepositoryNewer),
    ],
)
def test_a_known_field_is_still_checked(repo: SampleRepository, comparison: object, problem: type[Exception]) -> None:
    store = resigned(repo, *last_document(repo, "manifest"), lambda fields: fields.update(comparison=comparison))
    with pytest.raises(problem):
        meaning_of(store)


def test_format_1_still_refuses_an_unknown_field() -> None:
    repo = golden_repository(1)
    with pytest.raises(errors.RepositoryNewer, match="added_later"):
        meaning_of(resigned(repo, *last_document(repo, "manifest"), add_fields))


def test_merges_and_sweeps_of_the_record_keep_unknown_fields_and_kinds(repo: SampleRepository) -> None:
    def extend(fields: dict[str, Any]) -> None:
        fields["entries"][0]["namespaces"] = ["production"]
        fields["entries"][1]["kind"] = "eclipse"

    name, key = last_document(repo, "record")
    opened = open_repository(resigned(repo, name, key, extend), ())
    for hours in range(14):
        append(opened, "prod", [Entry(kind=Kind.BACKUP, time=BEGIN + timedelta(hours=hours))], key)
    delete_covered(opened, key)
    (merged,) = opened.store.list("record/")
    assert b'"namespaces":["production"]' in opened.fetch(merged.name)
    assert b'"kind":"eclipse"' in opened.fetch(merged.name)
    assert read_record(opened, "prod").lost == 0


def test_a_merge_in_a_format_1_repository_gives_old_entries_their_named_fields() -> None:
    repo = golden_repository(1)
    opened = repo.repository()
    before = read_record(opened, "prod")
    for entry in ENTRIES[:2]:
        append(opened, "prod", [entry], repo.writer)
    delete_covered(opened, repo.writer)
    (merged,) = opened.store.list("record/")
    assert b'"keys":120' in opened.fetch(merged.name)
    assert read_record(opened, "prod") == before
