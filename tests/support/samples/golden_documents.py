"""Generates a golden repository with most document types and their optional fields. See
tests/data/repository/README.md.

    python -m tests.support.samples.golden_documents FILE
"""

import json
import sys
from dataclasses import replace
from pathlib import Path

from backstay.blobs.interface import BlobStore
from backstay.formats.acceptance import Acceptance
from backstay.formats.assessment import Answer, Assessment
from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import Comparison, ComparisonResult
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.lineage.public_facts import PublicFacts
from backstay.repository.losses import Losses, ManifestRange
from backstay.repository.notes.recipient_proofs import KeyProof, RecipientProof, put_proof, read_proofs
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.repository.notes.tags import put_tag, read_tags
from backstay.repository.notes.turns import Heartbeat, TurnNotes
from backstay.repository.notes.verification_results import Fact, PointFact, put_fact, read_facts
from backstay.repository.notes.write_offs import put_write_off, written_off
from backstay.repository.record.entries import Entry, Kind
from backstay.repository.record.segments import append, read_record
from backstay.repository.repository import open_repository
from backstay.repository.retention.break_holds import carry_hold, put_break_hold
from backstay.repository.retention.holds import read_holds, release_hold
from backstay.repository.trust.confirmations import ConfirmedBatches, confirm_batches
from tests.support.backups.sample_repository import BEGIN, SampleRepository, small_history
from tests.support.samples import golden_record

OTHER = "5d1c9f3a77e2b014"
PUBLIC = PublicFacts(
    Comparison(ComparisonResult.CONTINUES, f"{OTHER}-42", "0c5be1", 7),
    Assessment(Answer.YES, Answer.NO, Answer.ELSEWHERE),
)
RELEASES = {
    Release(BEGIN, (f"{OTHER}-1",), reason="cp3 was retired"),
    Release(BEGIN, (f"{OTHER}-2",), f"{OTHER}-9", most_keys_back=OTHER),
    Release(BEGIN, (f"{OTHER}-3",), f"{OTHER}-9", all_keys_back=OTHER),
    Release(BEGIN, (f"{OTHER}-4",), accepted=Acceptance("prod", 1.5, 60.0, is_deletion=True, counts=(100, 40))),
    Release(BEGIN, (f"{OTHER}-5",), accepted=Acceptance("prod", 0.0, 60.0, is_deletion=False, counts=())),
}
ENTRIES = (
    *golden_record.ENTRIES,
    Entry(kind=Kind.BACKUP, time=BEGIN, host="cp1", keys=120, revision=7),
    Entry(kind=Kind.RECOVERY, time=BEGIN, host="cp1", restored=BEGIN, last_discarded=BEGIN + golden_record.HOUR),
)


def documented_repository() -> SampleRepository:
    """Return an unencrypted in-memory repository that contains most document types."""
    repo = SampleRepository(plaintext=True)
    repo.public = PUBLIC
    point = repo.back_up(small_history()).manifest
    opened = repo.repository()
    key = repo.writer
    entropy = repo.entropy
    hold = put_break_hold(opened, [point], BreakKind.KEYS_LOST, key, now=BEGIN, entropy=entropy)
    carry_hold(opened, hold, replace(point, lineage=OTHER), key, entropy=entropy)
    release_hold(opened, hold, "recovered", key, now=BEGIN, entropy=entropy, recovery="8e9e")
    for release in sorted(RELEASES):
        put_release(opened, release, key, entropy)
    append(opened, "prod", ENTRIES, key)
    put_tag(opened, [point], "incident", key, now=BEGIN, entropy=entropy)
    put_fact(opened, Fact(BEGIN, "backstay", (PointFact(point.lineage, 1, "rebuilt", "rebuilt", 80),)), key, entropy)
    put_proof(opened, KeyProof(BEGIN, (RecipientProof(OTHER, 1, 1),)), key, entropy)
    put_write_off(opened, Losses(manifests=(ManifestRange(OTHER, 1, 2),)), key, now=BEGIN, entropy=entropy)
    batch = f"runs/{OTHER}/log/0000/00/01/{OTHER}-{OTHER * 4}"
    confirm_batches(opened, repo.root, opened.trust.writers[0], [batch], now=BEGIN, entropy=entropy)
    TurnNotes(opened, "prod").put_heartbeat(Heartbeat(BEGIN, BEGIN, ("backups",)), key)
    return repo


def meaning_of(store: BlobStore) -> dict[str, object]:
    """Parse all documents in `store` and return their contents for comparison."""
    opened = open_repository(store, ())
    points = read_catalogue(opened).require_intact().points
    return {
        "root": (opened.description, opened.trust),
        "points": [(point.id, point.public, facts_of(opened, point)) for point in points],
        "holds": [
            replace(hold, release=hold.release and replace(hold.release, stored=BEGIN)) for hold in read_holds(opened)
        ],
        "releases": set(read_releases(opened)),
        "record": read_record(opened, "prod"),
        "tags": read_tags(opened),
        "facts": read_facts(opened),
        "proofs": read_proofs(opened),
        "losses": written_off(opened),
        "confirmed": ConfirmedBatches(opened).has(opened.trust.writers[0], OTHER * 4),
        "turns": TurnNotes(opened, "prod").read_heartbeats(),
    }


def documents_in(store: BlobStore) -> dict[str, str]:
    """Return the text of each signed document, keyed by name."""
    names = (blob.name for blob in store.list() if not blob.name.startswith("runs/"))
    return {name: b"".join(store.get(name)).decode() for name in names}


if __name__ == "__main__":
    Path(sys.argv[1]).write_text(json.dumps(documents_in(documented_repository().store), indent=1) + "\n")
