"""Records the structure of the `-o json` output, so that scripts written for earlier releases keep working.

`tests/data/released_output.json` lists the commands of one session, each with its exit status and output fields. The
commands run in one process against two snapshots, a repository, an embedded server and a configuration that uses many
settings. `tests/docs/test_released.py` compares the results.

For a release, add new commands with the value `null`, then record the current output using an empty working directory:

    python -m tests.support.samples.released_session DIRECTORY
"""

import json
import os
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import redirect_stderr, redirect_stdout
from io import BytesIO, StringIO, TextIOWrapper
from pathlib import Path
from typing import Any

from backstay.cli.app import run
from backstay.testing import Etcd
from tests.docs.shop_scenes import shop

FILE = Path(__file__).resolve().parents[2] / "data" / "released_output.json"
PLACES = ("near", "far", "files", "copied", "rotated")

CONFIGURATION = """\
state_dir = "{root}/state"
scratch_dir = "{root}"

[tiers.own]
like = "production"
every = "30m"
keep = "40d"
rto = "10m"
rpo = "30m"

[repositories.near]
location = "{root}/near"
identity = "{root}/operator.key"
form = "repository"
site = "fra"
keep = "40d"
lock = false
requires_copy = true

[repositories.far]
location = "{root}/far"

[repositories.files]
form = "plain"
location = "{root}/files"
recipients = ["age1mwp9q5q40wk7kczq4txyh9t4nkckc0vmzlt0p2ec87ml7uykcq6qtljyct"]
every = "1d"

[clusters.shop]
endpoints = ["{endpoint}"]
tier = "own"
site = "fra"
repositories = ["near", "far", "files"]
watch = true
notice_deletions = true
accept_warnings = ["disk-low"]
keep_changes = "7d"
keys_elsewhere = false
"""
"""A configuration that uses most released settings. The settings for certificates and control-plane files are omitted
because they need additional files.
"""


def outputs(lines: Iterable[str], root: Path) -> dict[str, dict[str, Any]]:
    """Run each command and return its exit status and output fields. `root` must be empty and must be the current directory."""
    found = {}
    with Etcd(in_process=True) as etcd:
        environment = prepared(root, etcd)
        for line in lines:
            with redirect_stdout(TextIOWrapper(BytesIO())) as printed, redirect_stderr(StringIO()) as said:
                status = run([*line.split(), "-o", "json"], environment)
                printed.flush()
            text = printed.buffer.getvalue().decode() or said.getvalue()
            found[line] = {"exit": status, "fields": fields([json.loads(each) for each in text.splitlines()])}
    return found


def prepared(root: Path, etcd: Etcd) -> dict[str, str]:
    """Create two snapshots, a configuration and empty destination directories in `root`, and return the session's
    environment variables.
    """
    for name in PLACES:
        (root / name).mkdir()
    cluster = shop()
    cluster.file(root / "monday.db")
    cluster.put(b"/registry/pods/shop/web-1", cluster.live()[b"/registry/pods/shop/web-1"].replace(b"web-1", b"web-2"))
    cluster.delete(b"/registry/services/specs/shop/web")
    cluster.file(root / "tuesday.db")
    (root / "backstay.toml").write_text(CONFIGURATION.format(root=root, endpoint=etcd.endpoint))
    return {
        "HOME": str(root),
        "TMPDIR": str(root),
        "PATH": "/nowhere",
        "BACKSTAY_STATE_DIR": str(root / "state"),
        "BACKSTAY_HOST_ROOT": str(root / "host"),
        **etcd.environment,
    }


def fields(value: object) -> Any:
    """Return the structure of a JSON value, with each scalar replaced by its type. A list is represented by one element
    that merges all of its elements.
    """
    if isinstance(value, dict):
        return {re.sub(r"\d+", "#", name): fields(each) for name, each in value.items()}
    if isinstance(value, list):
        described: Any = None
        for each in value:
            described = united(described, fields(each))
        return [described]
    if value is None:
        return None
    return {str: "text", bool: "yes or no", int: "number", float: "number"}[type(value)]


def united(one: Any, other: Any) -> Any:
    """Merge the structures of two list elements."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one | {name: united(one.get(name), each) for name, each in other.items()}
    if isinstance(one, list) and isinstance(other, list):
        return [united(one[0], other[0])]
    return other if one is None else one


def missed(released: Any, today: Any, path: str = "") -> Iterator[str]:
    """Yield a message for each field of the released output that is missing or has changed in the current output."""
    if released is None:
        return
    if isinstance(released, dict) and isinstance(today, dict):
        for name, each in released.items():
            if name in today:
                yield from missed(each, today[name], f"{path}.{name}")
            else:
                yield f"{path}.{name} is gone"
    elif isinstance(released, list) and isinstance(today, list):
        yield from missed(released[0], today[0], f"{path}[]")
    elif released != today:
        yield f"{path or 'the output'} was {released}, is {today}"


def main(directory: Path) -> None:
    """Record the current output structure of every command, or exit with an error if a released field has been removed
    or changed.
    """
    released = json.loads(FILE.read_text())
    os.chdir(directory)
    today = outputs(released, directory)
    if gone := [f"{line}: {each}" for line, kept in released.items() for each in missed(kept, today[line])]:
        raise SystemExit("\n".join(gone))
    lines = (f"{json.dumps(line)}: {json.dumps(today[line])}" for line in released)
    FILE.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
