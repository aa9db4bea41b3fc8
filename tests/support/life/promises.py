"""Executes a lifecycle plan and checks four guarantees, based on exit statuses, alerts, files and Kubernetes responses.
For most events, the referee in `tests.support.referee` also checks backstay's messages.

1. An OK status is reliable: once `status` has exited with 0, the cluster can be recovered even if all machines are
   destroyed.
2. Every alarm clears after at most three suggested commands and the next scheduled run.
3. Routine events do not send alerts, and incidents do.
4. After each step, even a killed one, the manual lists every file and whether it holds plaintext Secrets. Only
   recoveries and repairs may use the disk space reserved for etcd.
"""

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

from tests.support.life import events
from tests.support.life.installation import Installation
from tests.support.life.machine import require_machines
from tests.support.life.plans import UPGRADE, Plan
from tests.support.life.site import Site
from tests.support.life.user import require
from tests.support.samples.released_program import ROOT, source_of

UPGRADED_FROM = "0191edaa"
"""The Git commit of release 0.9.0."""
_TODAY = ROOT / "src"


def live(plan: Plan, directory: Path, source: Path = _TODAY) -> None:
    """Run `plan` with the backstay in `source` and raise `BrokenPromise` if it violates a guarantee. Prints the plan
    and a transcript of the commands and their output.
    """
    require_machines()
    sources = {"tested": source}
    if UPGRADE in plan.events:
        sources["released"] = source_of(UPGRADED_FROM, directory / "released")
    with contextlib.ExitStack() as opened:
        script = opened.enter_context(_printed_script(plan, directory / "script.txt"))
        life = Installation(plan, Site(directory, sources, script, opened), opened)
        life.run_old_script()
        life.set_up(is_released=UPGRADE in plan.events or source != _TODAY)
        if UPGRADE not in plan.events:
            life.accept_keys_elsewhere()
        for event in plan.events:
            life.site.tell(f"EVENT: {event}")
            _play(life, event)
        events.kill_runs(life)
        _end_alarm(life, "killed runs")
        life.site.tell("THE END")
        _require_old_data_named(life)
        _lose_everything(life)


@contextlib.contextmanager
def _printed_script(plan: Plan, file: Path) -> Iterator[TextIO]:
    try:
        with file.open("w", buffering=1) as script:
            yield script
    finally:
        sys.stdout.write(f"{plan}\n{file.read_text()}")


def _play(life: Installation, event: str) -> None:
    if event == UPGRADE:  # The guarantees are only checked after the upgrade.
        life.user.sleep()
        life.user.sleep()
    earlier = len(life.site.alerts)
    if event in events.ORDINARY | events.MAINTENANCE:
        (events.ORDINARY | events.MAINTENANCE)[event](life)
        if event == UPGRADE:
            life.accept_keys_elsewhere()
            earlier = len(life.site.alerts) if life.user.keeps_keys_elsewhere else earlier
        life.user.sleep()
        life.hear(is_accident=False)
        require(not life.user.find_alarms(), f"ordinary life is not silent: an alarm after {event}")
        require(not _has_alerted(life, earlier), f"ordinary life is not silent: an alert after {event}")
    elif event == "lost-machine" and life.setup.hosts == 1:
        _lose_everything(life)
    elif event == "overwritten-key" and life.setup.is_apart:  # backstay does not run on the API server's machine.
        with events.ACCIDENTS[event](life):
            require(life.user.keeps_keys_elsewhere, "OK is false: no backup has the key of the Secrets")
    else:
        with events.ACCIDENTS[event](life):
            require(_has_alerted(life, earlier), f"there was no alert after {event}")
            life.hear(is_accident=True, **events.BROKEN_BY.get(event, {}))
        _end_alarm(life, event)


def _require_old_data_named(life: Installation) -> None:
    for machine in life.cluster.members:
        screen = life.user.type("sudo backstay deploy systemd --remove --dry-run", machine)
        for old in machine.path("/var/lib").glob("etcd.*"):
            require(old.name in screen.text, f"nobody is told about {old.name}")


def _has_alerted(life: Installation, earlier: int) -> bool:
    return any(alert["state"] == "failing" for alert in life.site.alerts[earlier:])


def _end_alarm(life: Installation, event: str) -> None:
    life.user.pasted.clear()
    life.user.paste_advice()
    life.require_objects()
    for line, screen in life.user.pasted[-1:]:
        life.referee.check_job(line, screen.text)
    life.let_client_write()
    life.user.sleep()
    require(not life.user.find_alarms(), f"the alarm after {event} has no end")


def _lose_everything(life: Installation) -> None:
    life.lose_all_machines()
    _end_alarm(life, "the loss of all machines")
    require(life.has_backed_up_tonight(), "OK is false: the new machines make no backups")
