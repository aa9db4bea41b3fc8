"""Simulates another local user who searches everything readable for secrets while a command runs.

    with onlooker([canary, ...], places=[directory]) as look:
        ...run commands...
    assert not look.seen

The observer repeatedly scans the command lines and environments of all processes and the first 4 MiB of every file
under `places`. Switching to another user requires root, and `CAN_BE_STARTED` indicates whether that is possible.
"""

import json
import os
import select
import subprocess
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

NOBODY = 65534
CAN_BE_STARTED = os.geteuid() == 0
needs_root = pytest.mark.skipif(not CAN_BE_STARTED, reason="only root can start a process of another user")
BECOME_NOBODY = f"import os; os.setgroups([]); os.setgid({NOBODY}); os.setuid({NOBODY}); "
_LISTENING = "0A"


@dataclass(slots=True)
class Observations:
    """The results of the simulated user's search: the planted secrets that were found, where they were found, and the
    number of completed scans.
    """

    seen: list[str] = field(default_factory=list)
    rounds: int = 0


@contextmanager
def onlooker(canaries: Iterable[bytes], places: Sequence[Path] = ()) -> Iterator[Observations]:
    """Scan for `canaries` until the block exits, then populate the yielded `Observations`."""
    wanted = json.dumps({"canaries": [each.hex() for each in canaries], "places": [str(each) for each in places]})
    command = [sys.executable, __file__, wanted]
    look = Observations()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"looking\n"
        yield look
        said = json.loads(process.communicate()[0])
    look.seen, look.rounds = said["seen"], said["rounds"]


def listening_ports(process: int) -> set[int]:
    """Return the TCP ports on which a process is listening."""
    sockets = set()
    for each in Path(f"/proc/{process}/fd").iterdir():
        try:
            sockets.add(os.readlink(each))
        except FileNotFoundError:
            continue
    ports = set()
    for table in ("tcp", "tcp6"):
        for line in Path(f"/proc/{process}/net/{table}").read_text().splitlines()[1:]:
            columns = line.split()
            if columns[3] == _LISTENING and f"socket:[{columns[9]}]" in sockets:
                ports.add(int(columns[1].rpartition(":")[2], 16))
    return ports


def _check(canaries: list[bytes], places: list[str]) -> Iterator[str]:
    for process in filter(str.isdecimal, os.listdir("/proc")):
        if int(process) != os.getpid():
            yield from _found(f"/proc/{process}/cmdline", canaries)
            yield from _found(f"/proc/{process}/environ", canaries)
    for place in places:
        for directory, _, names in os.walk(place):
            for name in names:
                yield from _found(os.path.join(directory, name), canaries)


def _found(path: str, canaries: list[bytes]) -> Iterator[str]:
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
    except OSError:
        return
    with os.fdopen(descriptor, "rb", buffering=0) as file:
        try:
            content = file.read(1 << 22) or b""
        except OSError:
            return
    for number, canary in enumerate(canaries):
        if canary in content:
            yield f"canary {number} in {path}"


def _print_message(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def _main() -> None:
    wanted = json.loads(sys.argv[1])
    canaries = [bytes.fromhex(each) for each in wanted["canaries"]]
    if CAN_BE_STARTED:
        os.setgroups([])
        os.setgid(NOBODY)
        os.setuid(NOBODY)
    _print_message("looking")
    seen: dict[str, None] = {}
    rounds, is_over = 0, False
    while (
        not is_over
    ):  # Start the final scan after the last command has exited so that files created at the very end are not missed.
        is_over = bool(select.select([sys.stdin], [], [], 0.1)[0])
        seen.update(dict.fromkeys(_check(canaries, wanted["places"])))
        rounds += 1
    _print_message(json.dumps({"seen": list(seen), "rounds": rounds}))


if __name__ == "__main__":
    _main()
