"""Generates a golden repository in the current format. See tests/data/repository/README.md.

python -m tests.support.samples.golden_repository DIRECTORY
"""

import json
import os
import sys
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from backstay.backups.restore.restore import plan_restore, restore
from backstay.blobs.local import LocalStore
from backstay.durable import LocalDisk
from backstay.repository.points.writer_state import encode_memory
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentProgress
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import small_history


def write(directory: Path) -> None:
    """Write the golden files to `directory`, which must be empty."""
    expected: dict[str, list[dict[str, object]]] = {}
    for name in ("sealed", "plaintext"):
        (directory / name).mkdir()
        repo = MaintainedRepository(
            seed=11, plaintext=name == "plaintext", spill=directory, store=LocalStore(directory / name)
        )
        cluster = small_history()
        cluster.put(b"doomed", b"1")
        repo.back_up(cluster)
        fork = cluster.copy()
        cluster.delete(b"doomed")
        cluster.write([(b"a", b"new"), (b"b", b"also new"), (b"a/b", None)])
        cluster.compact(cluster.revision)
        repo.back_up(cluster)
        cluster.put(b"/registry/pods/one", b"x" * 3000)
        repo.back_up(cluster)
        assert repo.memory is not None
        memory = replace(repo.memory)
        fork.put(b"a", b"another history")
        fork.put(b"b", b"another history")
        fork.put(b"c", b"another history")
        repo.back_up(fork)
        repo.expire(repo.catalogue().points[1:2])
        repo.fade(repo.catalogue().points[:1])
        assert repo.merge().rows == 1
        # Switch to the real clock, because file modification times are real.
        repo.now = SystemClock().now()
        written = (repo.now - timedelta(days=9)).timestamp()
        for path in (directory / name).rglob("*"):
            os.utime(path, (written, written))
        assert repo.sweep().points
        (directory / f"memory-{name}").write_bytes(b"".join(encode_memory(memory)))
        (directory / "identity").write_text(repo.recovery.secret + "\n")
        expected[name] = []
        for point in repo.catalogue().points:
            reader, target = repo.reader(point), directory / "restored"
            restored = restore(
                reader, plan_restore(reader, target),
                disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress(),
            )  # fmt: skip
            target.unlink()
            facts = reader.facts
            expected[name].append(
                {
                    "id": point.id,
                    "revision": facts.revision,
                    "hash_kv": facts.hash_kv.hash,
                    "sha256": restored.sha256,
                }
            )
    (directory / "expected.json").write_text(json.dumps(expected, indent=2) + "\n")


if __name__ == "__main__":
    write(Path(sys.argv[1]))
