"""Solves one lab by other means than its reference solutions, as an ordinary user: `python solve_otherwise.py LAB room|fence ETCD`.

`fence`: as on a kernel that gives labs no room of their own. Prints what the judge said, and what his first look has changed.
Started by `test_other_ways`.
"""

import contextlib
import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))

from kernel import be_alone  # type: ignore[import-not-found]  # beside this file

from backstay.cluster.etcd_binary import find_etcd
from backstay.errors import BackstayError
from backstay.lab.definition import load
from backstay.lab.reference_solutions import Bench, bench
from backstay.telemetry import SilentProgress


def traces(cli: Bench) -> dict[str, object]:
    """The learner's files, but for those that a running etcd writes, and the revision of etcd."""
    host = cli.current.place.host
    found: dict[str, object] = {
        str(path.relative_to(host)): (path.lstat().st_size, path.lstat().st_mtime_ns)
        for path in host.rglob("*")
        if "member" not in path.parts and not path.is_dir()
    }
    with contextlib.suppress(BackstayError), cli.current.scene().client() as client:
        found["revision"] = client.kv.range(b"/registry/", limit=1, serializable=True).header.revision
    return found


def main(name: str, kind: str, etcd: str) -> None:
    be_alone(others=kind == "room")
    commands = Path(__file__).with_name("other-ways").joinpath(f"{name}.sh").read_text()
    with bench(load(name), find_etcd(Path(etcd), ""), SilentProgress()) as cli:
        before = traces(cli)
        cli.check()
        changed = [key for key, value in traces(cli).items() if before.get(key) != value]
        done = cli.run(f"set -e\n{commands}")
        cli.answer()
        judgement = cli.check()
        if not judgement.is_solved:
            judgement = cli.check()  # a learner looks twice, too
        said = [f"{row.text}: {row.why}" for row in judgement.rows if row.why]
        result = {"solved": judgement.is_solved, "said": said, "status": done.returncode, "changed": changed}
        sys.stdout.write(json.dumps(result | {"output": done.stdout[-3000:]}))


if __name__ == "__main__":
    main(*sys.argv[1:])
