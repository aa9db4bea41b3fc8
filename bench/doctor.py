"""What the check `stalls` adds to `doctor` on a sound cluster: `python -m bench.doctor [--write]`. Needs 1 GB of free space."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

from bench import surroundings
from bench.document import publish
from tests.support.incidents.ill_cluster import ill_cluster

MOST_SECONDS = 2.0
LONG_LOG_BYTES = 10**9
INTRODUCTION = f"""## doctor on a sound cluster

Three members, whose clients write. The check `stalls` may add {MOST_SECONDS:.0f} s. The long log is all of the last hour.

| log | `--skip stalls` | all checks | added | ratio |
|---|---:|---:|---:|---:|"""


def seconds_of_doctor(root: Path, *options: str) -> float:
    """The time of one command, with the start of Python."""
    command, begun = [sys.executable, "-m", "backstay", "doctor", "-o", "json", *options], time.monotonic()
    done = subprocess.run(command, env=os.environ | {"BACKSTAY_HOST_ROOT": str(root)}, capture_output=True, check=False)
    assert json.loads(done.stdout)["cause"] == "none", done.stdout
    return time.monotonic() - begun


def lengthen(log: Path, size: int) -> None:
    """Append the warning that is commonest under Kubernetes."""
    fields = {
        "level": "warn",
        "ts": datetime.now(UTC).isoformat(),
        "msg": "apply request took too long",
        "took": "104.2ms",
        "request": 'key:"/registry/leases/kube-system/kube-scheduler" ',
        "response": "range_response_count:1 size:480",
    }
    block = (json.dumps(fields, separators=(",", ":")) + "\n").encode() * 10_000
    with log.open("ab", buffering=0) as file:
        while file.tell() < size:
            file.write(block)
            os.fsync(file.fileno())  # one large sync would stall etcd, and doctor would rightly say so


def main(arguments: list[str]) -> int:
    """Returns 1 if the check adds too much."""
    parser = argparse.ArgumentParser(prog="python -m bench.doctor", description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="the table gives medians")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    if (peer := surroundings.newest_peer()) is None:
        print("bench needs a release of etcd; `make peers` installs them")
        return 1
    lines, added = [INTRODUCTION], []
    with tempfile.TemporaryDirectory() as place, ill_cluster(Path(place), peer) as cluster:
        root = cluster.hosts["cp1"].root
        for label, size in (("short", 0), ("1 GB", LONG_LOG_BYTES)):
            lengthen(root / "etcd.log", size)
            pairs = [(seconds_of_doctor(root, "--skip", "stalls"), seconds_of_doctor(root)) for _ in range(chosen.runs)]
            without, whole = map(median, zip(*pairs, strict=True))
            added.append(whole - without)
            lines.append(f"| {label} | {without:.1f} s | {whole:.1f} s | {added[-1]:.1f} s | {whole / without:.2f} |")
    document = "\n".join([*lines, "", f"Medians of {chosen.runs} runs; {surroundings.load()}."])
    print(document)
    if chosen.write:
        publish("doctor", document)
    return int(max(added) > MOST_SECONDS)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
