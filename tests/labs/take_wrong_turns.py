"""Takes the wrong turns of one lab, as an ordinary user: `python take_wrong_turns.py LAB ENGINE ETCD` prints what the judge said.

Started by `test_wrong_turns`; a turn begins with the lab as it was, or goes on from the one before it.
"""

import json
import sys
import time
import tomllib
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from backstay.cluster.etcd_binary import find_etcd
from backstay.lab.definition import load
from backstay.lab.reference_solutions import bench
from backstay.telemetry import SilentProgress

PATIENCE = 20.0


def wrong_turns(name: str) -> list[dict[str, Any]]:
    """Known mistakes of learners, which the judge must not accept.

    Each has a `name`, its `commands`, the expected answer of the judge (`says`), and the `engine` if it matters. With `goes_on`,
    its commands run in the lab as the previous mistake has left it; otherwise the lab is created again.
    """
    found = tomllib.loads((Path(__file__).with_name("wrong_turns") / f"{name}.toml").read_text())
    return list(found["turn"])


def main(name: str, engine: str, etcd: str) -> None:
    lab = load(name)
    program = find_etcd(Path(etcd), "") if engine == "etcd" else None
    with ExitStack() as stack:
        for turn in wrong_turns(name):
            if turn.get("engine", engine) != engine:
                continue
            if not turn.get("goes_on"):
                stack.close()
                cli = stack.enter_context(bench(lab, program, SilentProgress()))
            done = cli.run(turn["commands"])
            begun = time.monotonic()
            judgement = cli.check()
            while (
                turn["says"] not in " ".join(row.why for row in judgement.rows) and time.monotonic() < begun + PATIENCE
            ):
                time.sleep(0.5)  # the kubelet may still be starting what was repaired
                judgement = cli.check()
            said = [row.why for row in judgement.rows[1:] if row.why]
            result = {"turn": turn["name"], "wanted": turn["says"], "said": said, "solved": judgement.is_solved}
            sys.stdout.write(json.dumps(result | {"output": done.stdout[-1500:]}) + "\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main(*sys.argv[1:])
