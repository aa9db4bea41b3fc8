"""Nothing in somebody's data is obeyed by a terminal, in whatever format it is asked for."""

import json
import os
import pty
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from backstay.cli.output.json_yaml import json_text, yaml_text
from tests.support.backups.sample_repository import Cluster

HOSTILE = "a\x1b[31mb\x9b2Jc\x7fd\u202ee\u2066f\rg\u2028h\x85i"
OBEYED = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069]|\r(?!\n)")


@pytest.mark.parametrize("pretty", [True, False])
def test_json_and_yaml_escape_terminal_controls_without_changing_values(pretty: bool) -> None:
    value = {HOSTILE: [HOSTILE, "plain é"]}
    as_json, as_yaml = json_text(value, pretty=pretty), yaml_text(value)
    assert not OBEYED.search(as_json + as_yaml)
    assert json.loads(as_json) == yaml.safe_load(as_yaml) == value


def on_a_terminal(*arguments: object) -> str:
    """What a command writes to a terminal; the kernel puts a carriage return before each line break."""
    ours, theirs = pty.openpty()
    process = subprocess.Popen([sys.executable, "-m", "backstay", *map(str, arguments)], stdout=theirs, stdin=theirs)
    os.close(theirs)
    said = b""
    try:
        while chunk := os.read(ours, 65536):
            said += chunk
    except OSError:  # how Linux says that nobody writes any more
        pass
    os.close(ours)
    assert process.wait() == 0
    return said.decode()


@pytest.mark.slow
@pytest.mark.parametrize(
    "form",
    ["json", "yaml", "jsonpath={.data.k}", "custom-columns=K:.data.k", "raw"],
)
def test_no_format_gives_a_terminal_anything_to_obey(form: str, tmp_path: Path) -> None:
    cluster, key = Cluster(), "/registry/configmaps/default/c"
    item = {
        "kind": "ConfigMap",
        "apiVersion": "v1",
        "metadata": {"name": "c", "namespace": "default"},
        "data": {"k": HOSTILE},
    }
    cluster.put(key.encode(), json.dumps(item, ensure_ascii=False).encode())
    file = cluster.file(tmp_path / "a.db")
    said = on_a_terminal(
        *(("get", file, key, "--as", form) if form == "raw" else ("kube", "get", file, key, "-o", form))
    )
    assert "[31mb" in said
    assert not OBEYED.search(said)
