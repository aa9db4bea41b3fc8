"""Whom a repository believes: writers, revocation, roots; what of a newer format is refused; which identity opens what."""

import hashlib
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from backstay import errors
from backstay.backups.agent.repository_state import read_heads
from backstay.crypto.key_slots import PassphraseRule, identity_of
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.repository import object_names
from backstay.repository.description import Encryption
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.repository import Founding, create, open_repository
from backstay.repository.trust.documents import TrustedRecipient, TrustedWriter
from backstay.repository.trust.rewrap import plan_rewrap
from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.sample_repository import BEGIN, SampleRepository, entropy_of, small_history
from tests.support.backups.signed_documents import resigned, with_trust
from tests.support.services.memory_store import MemoryStore


def kind_of(call: Callable[[], object]) -> errors.ErrorKind:
    with pytest.raises(BackstayError) as raised:
        call()
    return raised.value.kind


def test_a_manifest_of_an_unknown_writer_is_not_trusted() -> None:
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    store = resigned(repo, point.where, SigningKey(bytes(32)), lambda fields: None)
    assert kind_of(lambda: read_catalogue(open_repository(store, ())).require_intact()) is errors.SignatureWrong.kind


def test_an_object_under_number_zero_hides_no_point() -> None:
    """The numbers of a chain begin at 1."""
    repo, cluster = SampleRepository(), small_history()
    first = repo.back_up(cluster).manifest
    repo.store.put(object_names.manifest(first.lineage, 0), b"whoever may create an object\n")
    assert [each.sequence for each in repo.catalogue().points] == [1]
    assert repo.back_up(cluster).manifest.sequence == 2


def test_a_revoked_writer_is_trusted_up_to_its_revocation() -> None:
    repo, cluster = SampleRepository(), small_history()
    first = repo.back_up(cluster).manifest
    repo.back_up(cluster)
    revoked = {first.lineage: 2}
    with_trust(repo, lambda trust: replace(trust, writers=(TrustedWriter(repo.writer.public, "host", revoked),)))
    catalogue = read_catalogue(repo.repository())
    assert [each.sequence for each in catalogue.points] == [1]
    assert [each.sequence for each in catalogue.ignored] == [2]
    assert catalogue.damage == ()


def test_trust_that_is_not_signed_by_the_root_or_lacks_a_link_is_refused() -> None:
    repo = SampleRepository()
    with_trust(repo, lambda trust: trust)
    open_repository(repo.store, ())
    forged = resigned(repo, object_names.trust(2), SigningKey(bytes(32)), lambda fields: None)
    assert kind_of(lambda: open_repository(forged, ())) is errors.SignatureWrong.kind
    relinked = resigned(repo, object_names.trust(2), repo.root, lambda fields: fields.update(previous="0" * 64))
    assert kind_of(lambda: open_repository(relinked, ())) is errors.ChainBroken.kind
    repo.store.delete(object_names.trust(1))
    assert kind_of(lambda: open_repository(repo.store, ())) is errors.ChainBroken.kind


@pytest.mark.parametrize(
    "change",
    [
        lambda fields: fields.update(format=3),
        lambda fields: fields.update(features=["log-runs"]),
        lambda fields: fields.update(surprise=1),
    ],
    ids=["format", "feature", "field"],
)
def test_a_newer_repository_is_refused_and_says_what_is_newer(change: Callable[[dict[str, Any]], None]) -> None:
    with creating_format_1():
        repo = SampleRepository()
    store = resigned(repo, object_names.DESCRIPTION, repo.root, change)
    with pytest.raises(BackstayError) as raised:
        open_repository(store, ())
    assert isinstance(raised.value, errors.RepositoryNewer)
    assert any(word in str(raised.value) for word in ("3", "log-runs", "surprise"))


@pytest.mark.parametrize("name", ["document", "repository", "lineage", "runs", "time", "private", "sequence"])
def test_a_manifest_with_a_field_of_another_kind_is_damage(name: str) -> None:
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    for value in (None, -1, "x", [], {}, 1 << 70, [{}], True):
        store = resigned(repo, point.where, repo.writer, lambda fields, value=value: fields.update({name: value}))  # type: ignore[misc]
        catalogue = read_catalogue(open_repository(store, (repo.operator,)))
        if catalogue.damage:
            continue
        facts = kind_of(lambda: facts_of(open_repository(store, (repo.operator,)), catalogue.points[0]))  # noqa: B023
        assert name == "private", value
        assert facts is errors.ObjectDamaged.kind


def test_only_recipients_can_open_backups() -> None:
    rule = PassphraseRule(bytes(16), 1, 1, 64)
    repo, cluster = SampleRepository(), small_history()
    with_trust(
        repo,
        lambda trust: replace(
            trust,
            recipients=(*trust.recipients, TrustedRecipient(rule.identity("pass").public, "words", passphrase=rule)),
        ),
    )
    repo.back_up(cluster)
    point = repo.catalogue().points[0]
    stored_rule = repo.repository().trust.recipients[-1].passphrase
    assert stored_rule == rule
    for identity in (repo.operator, repo.recovery, rule.identity("pass")):
        assert facts_of(open_repository(repo.store, (identity,)), point).revision == cluster.revision
    for identities in ((), (identity_of(bytes(32)),), (rule.identity("wrong"),)):
        repository = open_repository(repo.store, identities)
        assert kind_of(lambda: facts_of(repository, point)) is errors.KeyUnavailable.kind  # noqa: B023


def test_a_removed_recipient_reads_old_backups_but_not_new_ones() -> None:
    repo, cluster = SampleRepository(), small_history()
    old = repo.back_up(cluster).manifest
    with_trust(repo, lambda trust: replace(trust, recipients=trust.recipients[1:]))
    from backstay.repository.repository import new_epoch

    repo.epoch = new_epoch(repo.now, repo.entropy)
    new = repo.back_up(cluster).manifest
    repository = open_repository(repo.store, (repo.operator,))
    assert facts_of(repository, old).revision == cluster.revision
    assert kind_of(lambda: facts_of(repository, new)) is errors.KeyUnavailable.kind


def test_a_lost_slot_leaves_the_others() -> None:
    repo = SampleRepository()
    point = repo.back_up(small_history()).manifest
    repo.store.delete(next(slot.name for slot in point.slots if repo.repository().trust.recipients[0].id in slot.name))
    repository = open_repository(repo.store, (repo.operator,))
    assert kind_of(lambda: facts_of(repository, point)) is errors.KeyUnavailable.kind
    facts_of(open_repository(repo.store, (repo.recovery,)), point)


@pytest.mark.parametrize("count", [0, 1, 2])
def test_a_sealed_repository_needs_two_recipients_one_of_them_offline(count: int) -> None:
    recipients = tuple(TrustedRecipient(identity_of(bytes((n,)) * 32).public, f"n{n}") for n in range(count))
    founding = Founding(Encryption.SEALED, recipients, (), SigningKey(bytes(32)))
    store = MemoryStore()
    found = kind_of(lambda: create(store, founding, now=BEGIN, entropy=entropy_of(1)))
    assert found is errors.RecipientsTooFew.kind
    assert not store.list()


def test_a_repository_is_never_made_where_something_is() -> None:
    repo = SampleRepository()
    founding = Founding(Encryption.PLAINTEXT, (), (), repo.root)
    before = [(blob.name, hashlib.sha256(b"".join(repo.store.get(blob.name)))) for blob in repo.store.list()]
    found = kind_of(lambda: create(repo.store, founding, now=BEGIN, entropy=entropy_of(1)))
    assert found is errors.RepositoryExists.kind
    assert [each[0] for each in before] == [blob.name for blob in repo.store.list()]
    assert kind_of(lambda: open_repository(MemoryStore(), ())) is errors.RepositoryMissing.kind


def test_a_clock_that_goes_back_does_not_make_an_old_point_the_newest() -> None:
    repo, cluster = SampleRepository(), small_history()
    for hours in (5, 3, 4):
        repo.now = BEGIN + timedelta(hours=hours)
        repo.back_up(cluster)
        cluster.put(b"more", b"1")
    assert [each.sequence for each in repo.catalogue().points] == [1, 2, 3]


def test_a_run_of_another_state_does_not_fit_into_the_chain() -> None:
    repo, cluster = SampleRepository(), small_history()
    repo.back_up(cluster)
    assert repo.memory is not None
    repo.memory = replace(repo.memory, state_digest="0" * 64)
    cluster.put(b"more", b"1")
    point = repo.back_up(cluster).manifest
    assert kind_of(lambda: list(repo.reader(point).everything())) is errors.PointUnproven.kind
    assert kind_of(lambda: list(repo.reader(point).state())) is errors.PointUnproven.kind


def without(repo: SampleRepository, name: str) -> MemoryStore:
    """The repository after somebody has deleted one object."""
    store = MemoryStore()
    for blob in repo.store.list():
        if blob.name != name:
            store.put(blob.name, b"".join(repo.store.get(blob.name)))
    return store


def test_a_missing_trust_document_is_a_rollback_also_for_a_new_host() -> None:
    repo, cluster = SampleRepository(), small_history()
    other = SigningKey(b"\7" * 32)
    with_trust(repo, lambda trust: replace(trust, writers=(*trust.writers, TrustedWriter(other.public, "thief"))))
    repo.back_up(cluster)
    with_trust(
        repo,
        lambda trust: replace(trust, writers=(trust.writers[0], replace(trust.writers[1], revoked={}))),
    )
    repo.back_up(cluster)
    rolled_back = without(repo, object_names.trust(3))
    repository = open_repository(rolled_back, ())
    assert repository.trust.writers[1].revoked is None
    assert kind_of(lambda: read_catalogue(repository).require_intact()) is errors.RepositoryRolledBack.kind
    assert len(read_catalogue(repository).points) == 2
    assert kind_of(lambda: read_heads(repository, repo.now)) is errors.RepositoryRolledBack.kind
    assert kind_of(lambda: plan_rewrap(repository, repository.trust.recipients)) is errors.RepositoryRolledBack.kind
    repo.memory = None  # a host that remembers knows by itself (tests/unit/backups/create/test_host_state.py)
    assert kind_of(lambda: repo.commit(cluster, store=rolled_back)) is errors.RepositoryRolledBack.kind
    # Who opened the repository a moment before the trust was changed has lost nothing.
    early = repo.repository()
    with_trust(repo, lambda trust: trust)
    repo.back_up(cluster)
    assert len(read_catalogue(early).require_intact().points) == 3
    assert early.trust.number == 4


def test_a_revoked_writer_cannot_make_the_repository_look_rolled_back() -> None:
    repo, cluster = SampleRepository(), small_history()
    point = repo.back_up(cluster).manifest
    store = resigned(repo, point.where, repo.writer, lambda fields: fields.update(trust=99))
    assert (
        kind_of(lambda: read_catalogue(open_repository(store, ())).require_intact()) is errors.RepositoryRolledBack.kind
    )
    repo.store = store
    with_trust(repo, lambda trust: replace(trust, writers=(replace(trust.writers[0], revoked={}),)))
    assert read_catalogue(repo.repository()).require_intact().points == ()
