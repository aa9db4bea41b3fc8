"""The lab's kubectl takes the files that `kube export` writes."""

from pathlib import Path

import pytest

from backstay.lab.cluster.object_store import Refused
from backstay.lab.tools import kubectl


def names(*arguments: str) -> list[str]:
    options, _ = kubectl._parsed(list(arguments))
    return [each["metadata"]["name"] for each in kubectl._given(options)]


def test_a_directory_stands_for_the_files_in_it(tmp_path: Path) -> None:
    for place in ("b.yaml", "a.yml", "inside/c.json", "notes.txt"):
        (tmp_path / place).parent.mkdir(exist_ok=True)
        (tmp_path / place).write_text(f'{{"kind": "ConfigMap", "metadata": {{"name": "{place}"}}}}')
    assert names("apply", "-f", str(tmp_path)) == ["a.yml", "b.yaml"]
    assert names("apply", "-R", "-f", str(tmp_path)) == ["a.yml", "b.yaml", "inside/c.json"]
    (tmp_path / "empty").mkdir()
    with pytest.raises(Refused, match="recognized file extensions"):
        names("apply", "-f", str(tmp_path / "empty"))
