"""Reading the undo files of earlier restores."""

from pathlib import Path

from backstay.kube.objects.excerpt import encode_excerpt
from backstay.kube.restore.undo_file import saved_objects


def test_an_unreadable_undo_file_does_not_hide_the_older_ones(tmp_path: Path) -> None:
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
    older = tmp_path / "20270101T000000Z.db"
    older.write_bytes(encode_excerpt({b"/registry/namespaces/shop": namespace}))
    (tmp_path / "20270102T000000Z.db").write_bytes(b"truncated")
    assert list(saved_objects(tmp_path)) == [(older, [namespace])]
