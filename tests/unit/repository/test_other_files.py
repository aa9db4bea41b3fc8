"""Files of other programs lie in a repository: what copying tools and file managers leave. They change nothing and stay."""

from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.backups.copy.transfer import copy_repository
from backstay.backups.restore.verify import verify
from backstay.crypto.signatures import LARGEST_DOCUMENT
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.maintenance_changes import Sweep
from backstay.repository.lineage.manifest import encode_manifest
from backstay.repository.object_names import manifest, trust
from backstay.repository.trust.documents import encode_trust
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import SampleRepository, small_history
from tests.support.services.memory_store import MemoryStore


def test_files_of_others_hinder_nothing_and_stay(tmp_path: Path) -> None:
    """Copying tools and file managers leave files in a repository. A sweep must not name them in its signed commit."""
    repo, cluster = MaintainedRepository(spill=tmp_path), small_history()
    for number in range(4):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster)
    repo.expire(repo.catalogue().points[1:2])
    repo.merge()
    parts = [blob.name.split("/") for blob in repo.store.list()]
    folders = {"/".join([*each[:depth], "desktop.ini"]) for each in parts for depth in range(len(each))}
    strangers = sorted(folders | {f"{blob.name}.partial" for blob in repo.store.list()})
    for name in strangers:
        repo.store.put(name, b"theirs")
    target = MemoryStore(repo.clock)
    for _ in range(2):
        copy_repository(repo.repository(), target, progress=SilentProgress())
    assert not {blob.name for blob in target.list()} & {"desktop.ini", "backstay.json.partial"}
    target.put("desktop.ini", b"theirs")
    repo.pass_time(days=40)
    repo.back_up(cluster)
    assert len(repo.sweep().points) == 1
    assert repo.assert_all_restore() == 4
    found = verify(
        repo.repository(), repo.catalogue(), (), Level.LISTED,
        spill=tmp_path, entropy=repo.entropy, progress=SilentProgress(),
    )  # fmt: skip
    assert not found.all_findings
    assert {blob.name for blob in repo.store.list()} >= set(strangers)
    assert copy_repository(repo.repository(), target, progress=SilentProgress()).copied_objects


def test_an_object_of_any_size_hides_no_backup_and_keeps_none_from_being_made(tmp_path: Path) -> None:
    repo, cluster = SampleRepository(spill=tmp_path), small_history()
    made = [repo.back_up(cluster).manifest for _ in range(2)]
    for lineage, sequence in ((made[0].lineage, 3), ("f" * 16, 1)):
        repo.store.put(manifest(lineage, sequence), bytes(LARGEST_DOCUMENT + 1))
    catalogue = read_catalogue(repo.repository())
    assert catalogue.points == tuple(made)
    assert {each.kind for each in catalogue.damage} == {errors.ObjectDamaged.kind}
    cluster.put(b"after", b"1")
    made.append(repo.back_up(cluster).manifest)
    assert set(read_catalogue(repo.repository()).points) == set(made)
    assert repo.elements(made[-1]) == list(cluster.elements())


def test_unreadable_documents_of_earlier_releases_are_read() -> None:
    """They took every name for a cluster, every label, and called files of others runs that a sweep deletes."""
    repo, cluster = SampleRepository(), small_history()
    first = repo.back_up(cluster).manifest
    wanted = list(cluster.elements())
    typed = replace(first, cluster="kubernetes-admin@kubernetes", previous=first.sha256, sequence=2)
    repo.store.put(typed.where, encode_manifest(typed, repo.repository().id, repo.writer))
    assert [each.cluster for each in repo.catalogue().points] == ["prod", typed.cluster]
    swept = replace(
        repo.catalogue().points[1],
        sequence=3, previous=repo.catalogue().points[1].sha256, kind="sweep", runs=(), slots=(), sealed=b"", parent=None,
        change=Sweep((), (f"{first.runs[0].name}.partial",), None),
    )  # fmt: skip
    repo.store.put(swept.where, encode_manifest(swept, repo.repository().id, repo.writer))
    known = repo.repository().trust
    labelled = replace(known, number=2, writers=(replace(known.writers[0], label="two\nlines" * 20),))
    repo.store.put(trust(2), encode_trust(labelled, repo.repository().id, known.sha256, repo.root))
    assert [repo.elements(each) for each in repo.catalogue().points] == [wanted, wanted]
