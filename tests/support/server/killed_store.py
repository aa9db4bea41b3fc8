"""Repeatedly kills a process that writes to a `DurableStore`, and checks that every acknowledged write survives."""

import random
import subprocess
import sys
from pathlib import Path

from backstay.store.durable import open_store
from tests.crash.write_until_killed import OPTIONS
from tests.support.server.durable_stores import keys_of

ROOT = Path(__file__).resolve().parents[3]


def kill_again_and_again(data: Path, kills: int, seed: int) -> None:
    """Kill a writer process `kills` times on the same data directory, each time after a random number of acknowledged writes."""
    chance = random.Random(seed)
    acknowledged = 0
    for _ in range(kills):
        wanted = chance.randint(1, 700)
        command = [sys.executable, "-m", "tests.crash.write_until_killed", str(data)]
        with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL) as writer:
            assert writer.stdout is not None
            try:
                for line in writer.stdout:
                    acknowledged = int(line)
                    wanted -= 1
                    if not wanted:
                        break
            finally:
                writer.kill()
            rest = writer.stdout.read().split()
        assert not wanted, "the writer ended by itself"
        acknowledged = max(acknowledged, *map(int, rest)) if rest else acknowledged
        store = open_store(data, options=OPTIONS)
        assert sorted(keys_of(store)) == [f"{number:08}" for number in range(1, store.state.revision)]
        assert store.state.revision > acknowledged
        store.close()
