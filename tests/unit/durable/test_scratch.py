"""Where large temporary files lie: where the user says, else on a disk."""

import os
import tempfile
from pathlib import Path

import pytest

from backstay.durable import scratch_place


@pytest.mark.usefixtures("without_sandbox")
def test_large_files_go_to_the_specified_directory_or_else_to_a_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    assert scratch_place({"TMPDIR": "/scratch"}) == Path("/scratch")
    monkeypatch.setattr(tempfile, "gettempdir", lambda: "/tmp")
    monkeypatch.setattr(os, "access", lambda path, mode: True)
    assert scratch_place({}) == Path("/var/tmp"), "/tmp is memory on many systems"
    monkeypatch.setattr(os, "access", lambda path, mode: False)
    assert scratch_place({}) == Path("/tmp")
