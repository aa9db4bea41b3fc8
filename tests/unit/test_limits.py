"""What unpacks, decodes or nests ends somewhere: the limits of docs/reference/limits.md that no other test tries."""

import base64
import gzip
import io
import json
import lzma
import tarfile
import tracemalloc
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.companions import collect
from backstay.backups.retention import reachability
from backstay.crypto import object_encryption, signatures
from backstay.errors import BackstayError
from backstay.formats import cbor, size_limits
from backstay.formats.go_yaml import load_yaml
from backstay.formats.mvcc import KeyValue
from backstay.kube import helm
from backstay.kube.decode import ObjectDecoder
from backstay.kube.encryption.talos import as_encryption_configuration
from backstay.kube.keys import Layout
from backstay.kube.patches.json_patch import apply_operations
from backstay.kube.release import Release
from backstay.kube.secret_values import LARGEST, SecretValues
from backstay.repository.compression import pack, unpack
from backstay.snapshot.opened import compression, open_file, zip_tar
from backstay.snapshot.opened import unpack as opened_unpack
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster


def refused(act: Callable[[], object]) -> BackstayError:
    with pytest.raises(BackstayError) as caught:
        act()
    return caught.value


def test_a_file_is_unpacked_only_so_many_times_over(tmp_path: Path) -> None:
    path = tmp_path / "snapshot.db"
    Cluster().file(path)
    for layer in range(opened_unpack.MOST_LAYERS + 1):
        if layer == opened_unpack.MOST_LAYERS:
            open_file(path).close()
        path.write_bytes(gzip.compress(path.read_bytes()))
    assert refused(lambda: open_file(path)).kind is errors.BackupUnpackable.kind


def test_a_packed_file_that_wants_much_memory_is_refused_with_the_tool_that_takes_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The format lets a file of a hundred kilobytes take four gigabytes."""
    wide = [{"id": lzma.FILTER_LZMA2, "preset": 0, "dict_size": 32 << 20}]
    (tmp_path / "a.db.xz").write_bytes(lzma.compress(bytes(1000), filters=wide))
    monkeypatch.setattr(compression, "MOST_MEMORY_BYTES", 16 << 20)
    problem = refused(lambda: open_file(tmp_path / "a.db.xz"))
    assert isinstance(problem, errors.FormatInvalid)
    assert "xz -d" in problem.next_step
    with zipfile.ZipFile(tmp_path / "a.zip", "w", zipfile.ZIP_LZMA) as archive:
        archive.writestr("a.db", bytes(1000))
    assert "7z" in refused(lambda: open_file(tmp_path / "a.zip")).next_step


def test_the_number_of_files_read_from_an_archive_is_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Cluster().file(tmp_path / "a.db")
    with tarfile.open(tmp_path / "a.tar", "w") as archive:
        for number in range(20):
            archive.addfile(tarfile.TarInfo(f"{number}.txt"), io.BytesIO())
        archive.add(tmp_path / "a.db", "a.db")
    open_file(tmp_path / "a.tar").close()
    monkeypatch.setattr(zip_tar, "MOST_ENTRIES", 20)
    assert "does not contain a snapshot" in refused(lambda: open_file(tmp_path / "a.tar")).what


def test_a_frame_of_a_repository_unpacks_to_no_more_than_it_may() -> None:
    packed = pack(bytes(2000))
    assert unpack(packed, "here", largest=2000) == bytes(2000)
    assert refused(lambda: unpack(packed, "here", largest=1999)).kind is errors.ObjectDamaged.kind


def test_a_sealed_frame_that_says_it_is_larger_than_any_is_damage() -> None:
    size = object_encryption.LARGEST_FRAME + 1
    trailer = object_encryption._TRAILER.pack(object_encryption.HEADER_SIZE, size, 1, object_encryption.TRAILER_MAGIC)
    whole = object_encryption.HEADER_SIZE + object_encryption.LENGTH_SIZE + size + object_encryption.TRAILER_SIZE
    assert refused(lambda: object_encryption.decode_trailer(trailer, whole, "here")).kind is errors.ObjectDamaged.kind


def test_companions_are_few_and_small(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "pki").mkdir()
    for number in range(6):
        (tmp_path / "pki" / f"{number}.crt").write_bytes(b"certificate")
    collect.collect(tmp_path, ("/pki",), ())
    monkeypatch.setattr(collect, "MOST_FILES", 5)
    assert refused(lambda: collect.collect(tmp_path, ("/pki",), ())).kind is errors.CompanionUnreadable.kind
    monkeypatch.setattr(collect, "LARGEST_FILE", 10)
    assert len(collect.collect(tmp_path, ("/pki",), ())[1]) == 6


def test_objects_are_only_so_deep() -> None:
    decoder = ObjectDecoder(Layout(), Release(1, 37))

    def problem(value: bytes) -> object:
        return decoder.decode(KeyValue(b"/registry/configmaps/a/b", 1, 1, 1, value)).problem

    json_head = b'{"kind":"ConfigMap","apiVersion":"v1","a":'
    cbor_head = b"\xd9\xd9\xf7\xa3\x44kind\x49ConfigMap\x4aapiVersion\x42v1\x41a"
    for depth in (size_limits.MAX_DEPTH - 10, size_limits.MAX_DEPTH + 10):
        assert (problem(json_head + b"[" * depth + b"]" * depth + b"}") is None) is (depth < size_limits.MAX_DEPTH)
    for depth in (cbor.MAX_DEPTH - 10, cbor.MAX_DEPTH + 10):
        assert (problem(cbor_head + b"\x81" * depth + b"\x00") is None) is (depth < cbor.MAX_DEPTH)


def test_a_document_that_readers_would_refuse_is_not_signed(monkeypatch: pytest.MonkeyPatch) -> None:
    key = signatures.SigningKey(bytes(32))
    fields = {"points": list(range(20))}
    size = len(signatures.sign_document(fields, key))
    monkeypatch.setattr(signatures, "LARGEST_DOCUMENT", size - 1)
    assert refused(lambda: signatures.sign_document(fields, key)).kind is errors.DocumentTooLarge.kind


def test_a_sweep_deletes_up_to_the_document_limit_and_the_next_sweep_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    for number in range(6):
        cluster.put(b"key", b"%d" % number)
        repo.memory = None  # a base each
        repo.back_up(cluster)
    points = repo.catalogue().points
    repo.expire(points[:-1])
    repo.pass_time(days=2)
    monkeypatch.setattr(reachability, "MOST_RUNS", 4)
    removed = []
    while len(repo.run_names()) > len(points[-1].runs):
        removed.append(repo.sweep().removed)
        assert len(removed) < 9
    assert len(removed) > 1
    assert max(removed) <= 4
    assert repo.assert_all_restore() == 1


def helm_record(release: str) -> dict[str, object]:
    packed = base64.b64encode(gzip.compress(release.encode()))
    return {"kind": "ConfigMap", "data": {"release": packed.decode()}}


ENDLESS_YAML = {
    "nested": "a: " + "[" * 5000 + "]" * 5000,
    "containing-itself": "a: &a [*a]",
    "multiplied": "a0: &a0 x\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40)),
}


@pytest.mark.parametrize("kind", ENDLESS_YAML)
def test_yaml_of_helm_and_talos_expands_only_so_far(kind: str) -> None:
    sound = "cluster: {aescbcEncryptionSecret: a2V5}\n---\n"
    endless = sound + ENDLESS_YAML[kind]
    assert helm.manifests_of(helm_record(json.dumps({"manifest": sound})))
    is_refused = helm.manifests_of(helm_record(json.dumps({"manifest": endless}))) is None
    assert is_refused
    assert as_encryption_configuration(sound) != sound
    assert as_encryption_configuration(endless) == endless


def test_a_record_of_helm_is_only_so_deep() -> None:
    assert helm.manifests_of(helm_record("[" * 5000)) is None


def test_a_record_of_helm_unpacks_only_so_far(monkeypatch: pytest.MonkeyPatch) -> None:
    record = helm_record(json.dumps({"manifest": "kind: ConfigMap", "chart": "x" * 2000}))
    assert helm.manifests_of(record)
    monkeypatch.setattr(helm, "LARGEST_BYTES", 2000)
    assert helm.manifests_of(record) is None


def test_commas_in_strings_do_not_count_as_json_values() -> None:
    assert not size_limits.has_too_many_values(json.dumps(['\\",[{' * 20, "\\", "," * 20]).encode(), 10)
    assert size_limits.has_too_many_values(json.dumps(["\\", *[0] * 11]).encode(), 10)


def test_yaml_aliases_count_with_the_bytes_that_they_repeat() -> None:
    def repeated(count: int) -> str:
        return f"[&a {'x' * (1 << 20)}, {'*a, ' * count}]"

    assert len(load_yaml(repeated(8))) == 9
    with pytest.raises(ValueError, match="expand to more than 8 MiB"):
        load_yaml(repeated(9))


def test_copy_operations_count_with_the_bytes_that_they_copy() -> None:
    copies = [{"op": "copy", "from": "/a", "path": f"/b{number}"} for number in range(4)]
    assert len(apply_operations({"a": "x" * (1 << 20)}, copies[:3])) == 4
    with pytest.raises(ValueError, match="limit of 4 MiB"):
        apply_operations({"a": "x" * (1 << 20)}, copies)


def test_an_annotation_with_many_packed_parts_is_not_unpacked_beyond_the_limit() -> None:
    part = base64.b64encode(gzip.compress(b"." * LARGEST)).decode()
    tracemalloc.start()
    try:
        assert SecretValues({"stringData": {"password": "hunter22"}}).occur_in(",".join([part] * 30))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 8 * LARGEST


def test_a_document_with_millions_of_objects_is_not_parsed() -> None:
    content = b'{"a":[' + b"{}," * signatures.MOST_CONTAINERS + b"0]}"
    assert refused(lambda: signatures.parse_object(content, "here")).kind is errors.ObjectDamaged.kind
