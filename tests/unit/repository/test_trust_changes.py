"""Recipients and writers come and go: what each can read and write afterwards, and what is refused."""

from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.restore.verify import verify
from backstay.blobs.interface import BlobStore
from backstay.crypto.key_slots import identity_of
from backstay.crypto.signatures import SigningKey
from backstay.errors import BackstayError
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.repository import Repository, new_epoch, open_repository
from backstay.repository.trust.documents import TrustedRecipient, TrustedWriter
from backstay.repository.trust.rewrap import epochs, plan_rewrap, rewrap, slot_names
from backstay.repository.trust.update import plan_revocation, put_trust
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import SampleRepository, small_history

NEW = identity_of(b"\5" * 32)
AUDITOR = TrustedRecipient(NEW.public, "auditor")


def two_days() -> SampleRepository:
    repo, cluster = SampleRepository(), small_history()
    for _ in range(2):
        repo.back_up(cluster)
        cluster.put(b"more", b"1")
        repo.epoch = new_epoch(repo.now, repo.entropy)
    return repo


def reached(repo: SampleRepository, repository: Repository, level: Level) -> set[Level]:
    catalogue = read_catalogue(repository).require_intact()
    verified = verify(
        repository, catalogue, catalogue.points, level,
        spill=Path("/tmp"), entropy=repo.entropy, progress=SilentProgress(),
    )  # fmt: skip
    assert {found.code for found in verified.all_findings} <= {"objects-unused"}
    return {each.reached for each in verified.points}


def test_an_added_recipient_reads_old_backups_after_a_rewrap() -> None:
    repo = two_days()
    before = repo.repository()
    put_trust(before, repo.root, now=repo.now, recipients=(*before.trust.recipients, AUDITOR))
    points = repo.catalogue().points
    with pytest.raises(BackstayError):
        facts_of(open_repository(repo.store, (NEW,)), points[0])
    plan = plan_rewrap(repo.repository(), repo.repository().trust.recipients)
    assert (plan.epochs, len(plan.missing), plan.stale) == (2, 2, ())
    assert rewrap(repo.repository(), plan).added == len(list(epochs(repo.repository()))) == 2
    assert plan_rewrap(repo.repository(), repo.repository().trust.recipients).missing == ()
    assert reached(repo, open_repository(repo.store, (NEW,)), Level.REBUILT) == {Level.REBUILT}


def test_a_rewrap_needs_an_identity() -> None:
    repo = two_days()
    sealed = repo.repository(readable=False)
    done = rewrap(sealed, plan_rewrap(sealed, (*sealed.trust.recipients, AUDITOR)))
    assert (done.added, done.removed) == (0, 0)
    assert {problem.kind for _, problem in done.failures} == {errors.KeyUnavailable.kind}


def test_removing_a_recipient_deletes_only_its_slots() -> None:
    repo = two_days()
    repository = repo.repository()
    put_trust(repository, repo.root, now=repo.now, recipients=(*repository.trust.recipients[1:], AUDITOR))
    plan = plan_rewrap(repo.repository(), repo.repository().trust.recipients)
    assert (len(plan.missing), len(plan.stale)) == (2, 2)
    done = rewrap(repo.repository(), plan)
    assert (done.added, done.removed, done.kept, done.failures) == (2, 2, (), ())
    with pytest.raises(BackstayError):
        facts_of(repo.repository(), repo.catalogue().points[0])
    assert reached(repo, open_repository(repo.store, (NEW,)), Level.REBUILT) == {Level.REBUILT}
    assert reached(repo, open_repository(repo.store, (repo.recovery,)), Level.REBUILT) == {Level.REBUILT}


def test_an_admitted_writer_is_trusted_and_a_revoked_writer_is_not() -> None:
    repo, cluster = two_days(), small_history()
    second = SigningKey(b"\7" * 32)
    first, repo.writer = repo.writer, second
    repo.memory = None
    repo.back_up(cluster)
    assert read_catalogue(repo.repository()).damage
    put_trust(
        repo.repository(), repo.root, now=repo.now,
        writers=(*repo.repository().trust.writers, TrustedWriter(second.public, "second")),
    )  # fmt: skip
    lineage = repo.catalogue().points[-1].lineage
    put_trust(
        repo.repository(), repo.root, now=repo.now,
        writers=(TrustedWriter(first.public, "first", {lineage: 3}), TrustedWriter(second.public, "second")),
    )  # fmt: skip
    assert len(repo.catalogue().points) == 3


def test_the_last_slot_of_an_epoch_is_never_deleted() -> None:
    repo = two_days()
    repository = repo.repository(readable=False)
    strangers = tuple(
        TrustedRecipient(identity_of(bytes((number,)) * 32).public, f"new-{number}", offline=True) for number in (8, 9)
    )
    put_trust(repository, repo.root, now=repo.now, recipients=strangers)
    sealed = repo.repository(readable=False)
    before = slot_names(sealed)
    done = rewrap(sealed, plan_rewrap(sealed, sealed.trust.recipients))
    assert (done.added, done.removed, sorted(done.kept)) == (0, 0, before)
    assert slot_names(sealed) == before


def test_a_slot_that_the_storage_keeps_is_reported_and_no_error() -> None:
    repo = two_days()
    repository = repo.repository()
    put_trust(repository, repo.root, now=repo.now, recipients=(*repository.trust.recipients[1:], AUDITOR))
    keeping = open_repository(UndeletableStore(repo.store), (repo.recovery,))
    done = rewrap(keeping, plan_rewrap(keeping, keeping.trust.recipients))
    assert (done.added, done.removed, len(done.kept)) == (2, 0, 2)


class UndeletableStore:
    """A store that deletes nothing, as under an object lock."""

    def __init__(self, inner: BlobStore) -> None:
        self._inner = inner

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def delete(self, name: str) -> None:
        raise errors.StorageDenied("the object is locked", where=name)


def test_only_a_revoked_writers_later_backups_are_ignored() -> None:
    """Manifests of a revoked writer are ignored; they must not break the chain for later writers."""
    repo, cluster = two_days(), small_history()
    first, second = repo.writer, SigningKey(b"\7" * 32)
    put_trust(
        repo.repository(), repo.root, now=repo.now,
        writers=(*repo.repository().trust.writers, TrustedWriter(second.public, "second")),
    )  # fmt: skip
    repo.writer, repo.memory = second, None
    repo.back_up(cluster)
    lineage = repo.catalogue().points[0].lineage
    stolen = repo.repository().trust.writer(first.public)
    assert stolen is not None
    plan = plan_revocation(repo.catalogue(), stolen, {lineage: 2})
    assert [each.sequence for each in plan.ignored if each.lineage == lineage] == [2]
    put_trust(
        repo.repository(), repo.root, now=repo.now,
        writers=(plan.writer, TrustedWriter(second.public, "second")),
    )  # fmt: skip
    assert [(each.sequence, each.writer == second.public) for each in repo.catalogue().points] == [
        (1, False),
        (3, True),
    ]
    assert reached(repo, repo.repository(), Level.REBUILT) == {Level.REBUILT}
    # A revocation only becomes stricter, and what is signed afterwards counts for nothing, in new lineages too.
    again = plan_revocation(repo.catalogue(), plan.writer, {})
    assert again.writer.revoked == plan.writer.revoked
    repo.writer, repo.memory = first, None
    forged = repo.back_up(cluster).manifest
    assert forged in repo.catalogue().ignored
    assert forged not in repo.catalogue().points


def test_only_the_root_changes_the_trust_and_never_to_a_single_key() -> None:
    repo = SampleRepository()
    repository = repo.repository()
    with pytest.raises(BackstayError) as raised:
        put_trust(repository, SigningKey(bytes(32)), now=repo.now)
    assert isinstance(raised.value, errors.SigningKeyInvalid)
    for recipients in (repository.trust.recipients[:1], (repository.trust.recipients[0], AUDITOR), ()):
        with pytest.raises(BackstayError) as raised:
            put_trust(repository, repo.root, now=repo.now, recipients=recipients)
        assert isinstance(raised.value, errors.RecipientsTooFew)
    put_trust(repository, repo.root, now=repo.now)
    with pytest.raises(BackstayError) as raised:
        put_trust(repository, repo.root, now=repo.now, writers=())
    assert isinstance(raised.value, errors.CommitLost)
