"""The extension reads, hashes and writes databases as its twins in Python do: whole ones, damaged ones and random ones."""

import random
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest

from backstay.formats import mvcc, schema
from backstay.formats.bbolt import Grown, build, open_database
from backstay.formats.hashkv import CURRENT_RULE, rule_of
from backstay.runtime import native
from backstay.snapshot import native_walk
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.inspect import Inspection, inspect, inspect_database
from backstay.snapshot.opened import open_store
from backstay.text.values import Revision
from tests.corrupt.small_snapshot import content
from tests.support.harness.native_twins import both, random_records
from tests.support.samples import golden

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")


def inspected(data: bytes) -> Inspection:
    return inspect_database(open_database(data), with_hash_kv=CURRENT_RULE)


@pytest.mark.parametrize("version", golden.VERSIONS)
def test_snapshots_of_every_release_are_read_alike_and_without_the_twin(version: str, tmp_path: Path) -> None:
    file = tmp_path / "snapshot.db"
    file.write_bytes(golden.snapshot(version))
    with open_store(file) as store:
        native_result, python_result = both(lambda: inspect(store, with_hash_kv=rule_of(version)))
        assert native_result == python_result
        assert native_walk.read(store, None, mock.Mock(), with_hash=True) is not None
        for at in (store.compact_revision, store.revision - 3, store.revision, store.revision + 1):
            native_hash, python_hash = both(lambda at=at: hash_kv_of(store, Revision(at), rule_of(version)))
            assert native_hash == python_hash


@pytest.mark.extended(after=11)
@pytest.mark.parametrize("name", [*golden.KILLED, *golden.COMPACTING, *golden.DAMAGED_DIRS, golden.FOREIGN_MINIMAL])
def test_directories_with_their_logs_are_read_alike(name: str, tmp_path: Path) -> None:
    directory = golden.unpack(name, tmp_path / "data")

    def looked_at() -> object:
        with open_store(directory) as store:
            return inspect(store, with_hash_kv=CURRENT_RULE), hash_kv_of(store, Revision(0))

    native_result, python_result = both(looked_at)
    assert native_result == python_result


@pytest.mark.parametrize("name", golden.DAMAGED)
def test_damage_is_found_alike(name: str) -> None:
    data = golden.damaged(name)
    native_result, python_result = both(lambda: inspected(data))
    assert native_result == python_result


def test_every_changed_bit_of_a_small_file_is_seen_alike() -> None:
    sound, chance = content(), random.Random(3)
    for at in chance.sample(range(len(sound)), 500):
        data = bytearray(sound)
        data[at] ^= 1 << chance.randrange(8)
        native_result, python_result = both(lambda data=bytes(data): inspected(data))
        assert native_result == python_result, f"byte {at}"


def random_items(chance: random.Random) -> list[tuple[bytes, bytes]]:
    keys = sorted(
        {chance.randbytes(chance.choice([1, 17, 17, 18, 400, 3000])) for _ in range(chance.choice([0, 3, 2000]))}
    )
    sizes = [0, 1, 60, 600, 1100, 5000] + ([200_000] if chance.random() < 0.2 else [])
    return [(key, chance.randbytes(chance.choice(sizes))) for key in keys]


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("seed", range(12))
def test_the_same_elements_give_the_same_file(seed: int) -> None:
    chance = random.Random(seed)
    page_size = chance.choice([1024, 4096, 16384])
    buckets = [
        (name, random_items(chance)) for name in sorted({chance.randbytes(3) for _ in range(chance.choice([1, 4]))})
    ]
    if seed % 5 == 4 and buckets[0][1]:
        chance.shuffle(buckets[0][1])  # in no order: an error

    def built(*, again: bool) -> tuple[object, bytes]:
        pages: list[bytes] = []
        result = build(buckets, pages.extend, page_size=page_size, hashed=True)
        if again:  # now from a file, with something behind
            source = open_database(result.meta_pages + b"".join(pages))
            pages = []
            more = [(b"\xff" * 3000, b"more")]
            grown = [
                (name, Grown(source, bucket, more)) for name in source.buckets() if (bucket := source.bucket(name))
            ]
            result = build(grown, pages.extend, page_size=chance_of(seed), hashed=seed % 2 == 0)
        return result, b"".join(pages)

    for again in (False, True):
        native_result, python_result = both(lambda again=again: built(again=again))
        assert native_result == python_result


def chance_of(seed: int) -> int:
    return random.Random(seed).choice([4096, 4096, 1024])


@pytest.mark.parametrize("seed", range(24))
def test_random_histories_are_judged_alike(seed: int) -> None:
    chance = random.Random(seed)
    records = random_records(chance)
    compact = chance.choice([0, 0, records[-1].revision.main // 2, records[-1].revision.main])
    if compact:
        newest = {record.item.key: record for record in records if record.revision.main <= compact}
        records = [each for each in records if each.revision.main > compact or newest[each.item.key] is each]
    marker = mvcc.encode_revision(mvcc.RevisionKey(compact, 0))
    meta = [(schema.FINISHED_COMPACT, marker), (schema.SCHEDULED_COMPACT, marker)] if compact else []
    pages: list[bytes] = []
    buckets = [(schema.KEY, list(map(mvcc.encode_record, records))), (schema.META, meta)]
    built = build(buckets, pages.extend)
    data = bytearray(built.meta_pages + b"".join(pages))
    for _ in range(seed % 3):
        data[chance.randrange(8192, len(data))] ^= 1 << chance.randrange(8)
    native_result, python_result = both(lambda: inspected(bytes(data)))
    assert native_result == python_result


_PAGES = """
writer = native.extension.PageWriter(4096, 2)
writer.add(iter([(b"key", bytes(50_000_000))]), 0, 1 << 20)
work = writer.take
"""
_SORTING = """
from itertools import count
from tempfile import TemporaryFile
from backstay.formats import mvcc

file = TemporaryFile()
rows = native.extension.RecordRows(file.fileno(), bytes(32), 1 << 40, False)
records = (mvcc.Record(mvcc.RevisionKey(n, 0), mvcc.KeyValue(b"key", n, n, 1, bytes(1_000_000))) for n in count(2))

def work():
    while rows.add(*mvcc.encode_record(next(records))):
        pass
"""
_TOO_LITTLE = """
fields = dict(line.split(":") for line in Path("/proc/self/status").read_text().splitlines())
limit = int(fields["VmData"].split()[0]) * 1024 + 20_000_000
resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
try:
    work()
except MemoryError:
    print("said")
"""


@pytest.mark.skipif(not sys.platform.startswith("linux"), reason="only Linux limits the memory of a process so")
@pytest.mark.parametrize("work", [_PAGES, _SORTING], ids=["pages", "sorting"])
def test_too_little_memory_in_the_extension_is_an_error(work: str) -> None:
    """A panic in the extension needs memory itself, and can hang without it."""
    program = f"import resource\nfrom pathlib import Path\nfrom backstay.runtime import native\n{work}{_TOO_LITTLE}"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert (done.stdout, done.stderr) == ("said\n", "")
