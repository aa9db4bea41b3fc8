"""Files of other programs lie in a repository: what copying tools and file managers leave. They change nothing and stay."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.crypto.signing import LARGEST_DOCUMENT
from backstay.jobs.copy.run import copy_repository
from backstay.jobs.points.verify import verify
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.changes import Sweep
from backstay.repository.lineage.manifest import encode_manifest
from backstay.repository.names import manifest, trust
from backstay.repository.trust.documents import encode_trust
from backstay.snapshot.verify import Level
from backstay.telemetry import SilentProgress
from tests.support.backing_up import Place, small_history
from tests.support.memory_store import MemoryStore
from tests.support.retaining import Maintained


def test_files_of_others_hinder_nothing_and_stay(tmp_path: Path) -> None:
    """Copying tools and file managers leave files in a repository. A sweep must not name them in its signed commit."""
    place, cluster = Maintained(spill=tmp_path), small_history()
    for number in range(4):
        cluster.put(b"a", b"%d" % number)
        place.back_up(cluster)
    place.expire(place.catalogue().points[1:2])
    place.merge()
    parts = [blob.name.split("/") for blob in place.store.list()]
    folders = {"/".join([*each[:depth], "desktop.ini"]) for each in parts for depth in range(len(each))}
    strangers = sorted(folders | {f"{blob.name}.partial" for blob in place.store.list()})
    for name in strangers:
        place.store.put(name, b"theirs")
    target = MemoryStore(place.clock)
    for _ in range(2):
        copy_repository(place.repository(), target, progress=SilentProgress())
    assert not {blob.name for blob in target.list()} & {"desktop.ini", "backstay.json.partial"}
    target.put("desktop.ini", b"theirs")
    place.pass_time(days=40)
    place.back_up(cluster)
    assert len(place.sweep().points) == 1
    assert place.assert_all_restore() == 4
    found = verify(
        place.repository(), place.catalogue(), (), Level.LISTED,
        spill=tmp_path, entropy=place.entropy, progress=SilentProgress(),
    )  # fmt: skip
    assert not found.all_findings
    assert {blob.name for blob in place.store.list()} >= set(strangers)
    assert copy_repository(place.repository(), target, progress=SilentProgress()).copied_objects


def test_an_object_of_any_size_hides_no_backup_and_keeps_none_from_being_made(tmp_path: Path) -> None:
    place, cluster = Place(spill=tmp_path), small_history()
    made = [place.back_up(cluster).manifest for _ in range(2)]
    for lineage, sequence in ((made[0].lineage, 3), ("f" * 16, 1)):
        place.store.put(manifest(lineage, sequence), bytes(LARGEST_DOCUMENT + 1))
    catalogue = read_catalogue(place.repository())
    assert catalogue.points == tuple(made)
    assert {each.kind for each in catalogue.damage} == {errors.OBJECT_DAMAGED}
    cluster.put(b"after", b"1")
    made.append(place.back_up(cluster).manifest)
    assert set(read_catalogue(place.repository()).points) == set(made)
    assert place.elements(made[-1]) == list(cluster.elements())


def test_unreadable_documents_of_earlier_releases_are_read() -> None:
    """They took every name for a cluster, every label, and called files of others runs that a sweep deletes."""
    place, cluster = Place(), small_history()
    first = place.back_up(cluster).manifest
    wanted = list(cluster.elements())
    typed = replace(first, cluster="kubernetes-admin@kubernetes", previous=first.sha256, sequence=2)
    place.store.put(typed.where, encode_manifest(typed, place.repository().id, place.writer))
    assert [each.cluster for each in place.catalogue().points] == ["prod", typed.cluster]
    swept = replace(
        place.catalogue().points[1],
        sequence=3, previous=place.catalogue().points[1].sha256, kind="sweep", runs=(), slots=(), sealed=b"", parent=None,
        change=Sweep((), (f"{first.runs[0].name}.partial",), None),
    )  # fmt: skip
    place.store.put(swept.where, encode_manifest(swept, place.repository().id, place.writer))
    known = place.repository().trust
    labelled = replace(known, number=2, writers=(replace(known.writers[0], label="two\nlines" * 20),))
    place.store.put(trust(2), encode_trust(labelled, place.repository().id, known.sha256, place.root))
    assert [place.elements(each) for each in place.catalogue().points] == [wanted, wanted]
