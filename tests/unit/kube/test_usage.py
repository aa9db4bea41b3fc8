"""What fills a store: what exists and what is superseded are all of its records, each counted once."""

from collections import Counter
from pathlib import Path

import pytest

from backstay.formats import mvcc
from backstay.kube.objects import Settings, open_objects
from backstay.kube.objects.usage import Share, usage_of
from backstay.sources import Selection, open_direct
from backstay.text.values import Revision
from tests.support.samples import golden


@pytest.mark.parametrize("name", [golden.VERSIONS[-1], *golden.KILLED[:2]])
@pytest.mark.parametrize("is_newest", [True, False])
def test_every_record_is_counted_once(name: str, is_newest: bool, tmp_path: Path) -> None:
    path = tmp_path / "store"
    if name in golden.VERSIONS:
        path.write_bytes(golden.snapshot(name))
    else:
        path = golden.unpack(name, path)
    with open_direct(str(path)) as source:
        at = Revision(source.revision if is_newest else (source.revision + source.compact_revision) // 2)
        records = [each for each in source.records(Selection()) if each.revision.main <= at]
        living = {entry.key: entry for entry in source.keys(Selection(), at)}
    sizes = [len(mvcc.encode_key_value(each.item)) for each in records]
    alive = {each.item.key: size for each, size in zip(records, sizes, strict=True) if each.item.key in living}
    with open_objects(open_direct(str(path)), Settings(at)) as objects:
        usage = usage_of(objects, 5)
    assert usage.total == Share(
        len(living), sum(alive.values()), len(records) - len(living), sum(sizes) - sum(alive.values())
    )
    times = Counter(each.item.key for each in records)
    assert [row[1:] for row in usage.most_written] == [
        (version, times[key])
        for version, key in sorted(((each.version, key) for key, each in living.items()), reverse=True)[:5]
    ]
