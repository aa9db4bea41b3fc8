"""Plans the safe repairs of `doctor --fix` from the findings. The command line asks the user, and then runs the repairs in order.

    compact + defragment + disarm    after NOSPACE, if the disk has space
    modes                            0700 and 0600 for data and keys

Compaction removes old revisions, but every key keeps its present value. Nothing else is deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from backstay.defragment.online import compact, disarm, plan_round, take_turn
from backstay.defragment.plan import Turn
from backstay.doctor.facts import Facts
from backstay.errors import BackstayError
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import ConnectionOptions
from backstay.runtime.clock import Clock


@dataclass(frozen=True, slots=True)
class Repair:
    """One repair. `act` does it, and returns a sentence about the result."""

    title: str
    act: Callable[[], str]


def plan(
    findings: Iterable[Finding], facts: Facts, options: ConnectionOptions | None, clock: Clock
) -> tuple[Repair, ...]:
    """The repairs for the findings, in order; empty if none is safe."""
    codes = {finding.code for finding in findings}
    steps: list[Repair] = []
    if codes & {"alarm-nospace", "quota-exceeded"} and "disk-full" not in codes and options is not None:
        steps += _free_the_quota(facts, options, clock)
    if "mode-too-open" in codes:
        steps += [
            _mode_step(path.path, path.mode & path.wanted_mode)
            for path in facts.paths
            if path.mode & ~path.wanted_mode & 0o077
        ]
    return tuple(steps)


def _mode_step(path: Path, mode: int) -> Repair:
    def act() -> str:
        path.chmod(mode)
        return f"{path} has mode {mode:04o}"

    return Repair(f"set the mode of {path} to {mode:04o}", act)


def _free_the_quota(facts: Facts, options: ConnectionOptions, clock: Clock) -> list[Repair]:
    """The steps of `backstay defragment --compact`; empty if a member is not healthy."""
    if facts.live is None or not facts.live.answers:
        return []
    try:
        planned = plan_round(options, clock)
    except BackstayError:
        return []  # the findings describe the problem of that member

    def forget() -> str:
        compact(options, planned.revision, clock)
        return f"the history before revision {planned.revision} was removed; every key keeps its present value"

    def defragment(turn: Turn) -> Callable[[], str]:
        def act() -> str:
            done = take_turn(options, planned, turn, clock)
            return f"{done.endpoint}: the database had {done.before} bytes, and now has {done.after}"

        return act

    return [
        Repair(f"compact the history before revision {planned.revision}", forget),
        *(
            Repair(f"defragment {turn.endpoint} (meanwhile, this member does not answer clients)", defragment(turn))
            for turn in planned.turns
        ),
        Repair("disarm the NOSPACE alarm", lambda: f"disarmed alarms: {disarm(options, clock)}"),
    ]
