"""A directory as a blob store, where it differs from a bucket."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore


def test_a_name_below_a_blob_is_refused_with_the_reason(tmp_path: Path) -> None:
    store = LocalStore(tmp_path)
    store.put("a", b"1")
    with pytest.raises(errors.BackstayError) as refused:
        store.put("a/b", b"2")
    assert (refused.value.kind, refused.value.why) == (
        errors.BlobExists.kind,
        "a component of this path is a file, not a directory",
    )
