"""Starts, pauses, resumes, resets and grades a learner's labs. Progress is kept when labs are deleted.

This module is used by the `backstay lab` commands and by `reference_solutions`. Only one lab can run at a time.
"""

import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.durable import require_room, translated
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, suggest
from backstay.lab.cluster.launcher import Supervisor, find_supervisor, start_supervisor, stop_supervisor
from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.settings import free_ports, make_settings, write_settings
from backstay.lab.cluster.supervisor import read_supervisor
from backstay.lab.current import Current
from backstay.lab.definition import NAMES, Lab, load
from backstay.lab.isolation import linux_namespaces
from backstay.lab.judge import WAIT_SECONDS, Judgement, judge
from backstay.lab.shell import write_shell
from backstay.lab.state.attempt import Attempt, now, read_attempt, read_beat
from backstay.lab.state.directories import LabDirectory, LabsDirectory, remove
from backstay.lab.state.progress import Achievement, Progress, edit_progress, read_progress
from backstay.runtime import file_status, machine
from backstay.telemetry import Progress as ProgressReport

STUCK_SECONDS, STUCK_CHECKS = 300.0, 3
KILLED = "it was killed"


@dataclass(frozen=True, slots=True)
class Start:
    """Options for starting a lab. `until` is the time at which the lab pauses automatically, and `look_seconds` is the
    interval at which its kubelet polls the manifests.
    """

    engine: EtcdProgram | None = None
    until: float = 0.0
    is_blind: bool = False
    is_owned: bool = False
    look_seconds: float = 3.0


class Practice:
    """Manages the labs of one user."""

    def __init__(self, labs_dir: LabsDirectory, environment: Mapping[str, str]) -> None:
        self.place = labs_dir
        self.environment = environment

    @property
    def progress(self) -> Progress:
        """The learner's saved progress across all labs."""
        return read_progress(self.place)

    def current(self) -> Current | None:
        """Return the learner's current lab, or None if there is none. If the lab is recorded as running but its
        supervisor has exited, clean up the lab's processes and stop the timer.
        """
        name = self.progress.current
        if name not in NAMES:
            return None
        lab_dir = self.place.of(name)
        attempt = read_attempt(lab_dir)
        if attempt is None:
            return None
        current = Current(load(name), lab_dir, attempt)
        beat = read_beat(lab_dir)
        if attempt.is_running and beat is not None and attempt.skip_sleep(beat.slept):
            current.keep()
        if attempt.is_running and find_supervisor(lab_dir) is None:
            stop_supervisor(lab_dir)
            current.interrupted = (beat.ended if beat else "") or KILLED
            attempt.stop(max(beat.at, attempt.began) if beat else attempt.began)
            attempt.note(f"interrupted: {current.interrupted}", now())
            current.keep()
        return current

    def left(self) -> dict[str, Attempt]:
        """Return the paused, unsolved attempts, keyed by lab name."""
        found = {}
        for name in NAMES:
            with contextlib.suppress(BackstayError):
                attempt = read_attempt(self.place.of(name))
                if attempt is not None and not attempt.is_running and attempt.solved_after is None:
                    found[name] = attempt
        return found

    def inside(self) -> Current:
        """Move this process into the running lab's Linux namespaces and return the lab. Raises `LabAbsent` if no lab is
        running or the namespaces cannot be joined.
        """
        current = self.current()
        supervisor = find_supervisor(current.place) if current is not None else None
        if current is None or supervisor is None:
            name = f"the lab `{current.lab.name}` is paused" if current is not None else "no lab is running"
            step = (
                "run `backstay lab resume` to continue the lab"
                if current is not None
                else "run `backstay lab start` to start the next lab"
            )
            raise errors.LabAbsent(name, next_step=step)
        if supervisor.room and not linux_namespaces.enter(supervisor.pid, supervisor.room):
            raise errors.LabAbsent(
                f"this shell belongs to an earlier run of the lab `{current.lab.name}`",
                next_step="run `exit`, then `backstay lab resume`",
            )
        return current

    def begin(self, lab: Lab, start: Start, watching: ProgressReport) -> tuple[Current, Supervisor]:
        """Set up a lab's failure scenario and start the timer. Any running lab is paused first."""
        refuse_machine()
        refuse_full_disk(self.place)
        if lab.needs_etcd and start.engine is None:
            raise errors.EtcdProgramMissing(
                f"the lab `{lab.name}` requires a real etcd because the embedded server supports only one member",
                next_step="download etcd from github.com/etcd-io/etcd/releases, and add the binary to your PATH or "
                "specify it with --etcd. Do not install Debian's etcd-server package: it creates /var/lib/etcd, and "
                "labs refuse to run on a machine where that directory exists",
            )
        with self.place.held():
            self._pause()
            lab_dir = self.place.of(lab.name)
            stop_supervisor(lab_dir)
            lab_dir.clear()
            lab_dir.make()
            settings = make_settings(
                lab_dir,
                start.engine,
                port_names=lab.ports,
                scheme=lab.scheme,
                hosts=lab.hosts,
                look_seconds=start.look_seconds,
                disk_mebibytes=lab.disk_mebibytes,
                beside=lab.beside,
                watched_key=lab.watched_key,
                until=start.until,
            )
            write_shell(lab, lab_dir, settings)
            watching.begin("starting the lab's servers", None)
            supervisor = start_supervisor(lab_dir, is_owned=start.is_owned)
            try:
                scene = Scene(lab_dir, settings, host=settings.hosts[0])
                lab.build(scene)
                lab.harm(scene)
            except (BackstayError, OSError, TimeoutError) as problem:
                stop_supervisor(lab_dir)
                raise errors.LabFailed(
                    f"the lab `{lab.name}` could not be set up", where=str(lab_dir.behind), why=str(problem)
                ) from problem
            current = Current(lab, lab_dir, Attempt(lab.name, began=now(), is_blind=start.is_blind, held_since=now()))
            current.attempt.note("begun", now())
            current.keep()
            self._make_current(lab.name)
            return current, supervisor

    def resume(self, start: Start, name: str = "") -> tuple[Current, Supervisor]:
        """Resume the lab `name`, or the current lab by default. If another lab is running, it is paused. Raises
        `LabAbsent` if there is no attempt to resume.
        """
        refuse_machine()
        if name and name != self.progress.current:
            if name not in self.left():
                raise errors.LabAbsent(
                    f"there is no attempt in progress for the lab {name}",
                    next_step=f"start the lab with `{suggest(OWN, 'backstay lab start {}', name)}`",
                )
            self.pause()
            self._make_current(name)
        current = self.current()
        if current is None:
            raise errors.LabAbsent("there is no lab to resume")
        with self.place.held():
            found = find_supervisor(current.place)
            if found is not None:
                return self.inside(), found
            refuse_full_disk(self.place, LEFT_BYTES)
            settings = replace(current.settings, until=start.until)
            before = read_supervisor(current.place)
            has_room = before is not None and bool(before["room"])
            taken = [] if has_room else [port for port in settings.ports.values() if not _is_free(port)]
            if taken:
                raise errors.LabFailed(
                    f"port {taken[0]}, which the lab {current.lab.name} requires, is in use by another process",
                    next_step="stop that process, or restart the lab from the beginning with `backstay lab reset`",
                )
            with translated(current.place.behind):
                write_settings(current.place, settings)
                write_shell(current.lab, current.place, settings)
            supervisor = start_supervisor(current.place, is_owned=start.is_owned)
            current.attempt.go_on(now())
            current.attempt.note("resumed", now())
            current.keep()
            return current, supervisor

    def pause(self) -> Current | None:
        """Stop the running lab's processes and timer. Returns the lab, or None if no lab was running."""
        with self.place.held():
            return self._pause()

    def _pause(self) -> Current | None:
        current = self.current()
        if current is None or not current.attempt.is_running:
            return None
        current.attempt.note("paused", now())
        current.attempt.stop(now())
        # Save the paused state first, because another command could otherwise report that the supervisor was killed.
        current.keep()
        stop_supervisor(current.place)
        return current

    def check(self, current: Current, *, wait_seconds: float = WAIT_SECONDS) -> Judgement:
        """Grade the lab and record the learner's progress."""
        attempt = current.attempt
        judgement = judge(current.lab, current.scene(), answered=attempt.answered, wait_seconds=wait_seconds)
        attempt.checks += 1
        attempt.checks_since += 1
        if judgement.held > attempt.held:
            for row in judgement.rows[1:]:
                if row.standing.value == "yes" and not any(event.what == row.text for event in attempt.events):
                    attempt.note(row.text, now())
            attempt.held, attempt.held_since, attempt.checks_since = judgement.held, now(), 0
        if judgement.is_solved and attempt.solved_after is None:
            attempt.solved_after = attempt.seconds(now())
            attempt.note("solved", now())
            try:
                self._achieve(attempt)
            except BackstayError as problem:
                attempt.solved_after = None  # Clear the result so that the next check tries to save it again.
                current.not_saved = str(problem)
        current.keep()
        return judgement

    def needs_help(self, attempt: Attempt) -> bool:
        """Check whether to offer hints. They are offered once, after five minutes and three checks without progress."""
        is_stuck = now() - attempt.held_since > STUCK_SECONDS and attempt.checks_since >= STUCK_CHECKS
        if not is_stuck or attempt.was_offered_help:
            return False
        attempt.was_offered_help = True
        return True

    def answer(self, current: Current, word: str) -> str:
        """Check an answer to the lab's opening question. Returns a hint if the answer is wrong, otherwise an empty string."""
        why = current.lab.answer(current.scene(), word.strip())
        if not why and not current.attempt.answered:
            current.attempt.answered = True
            current.attempt.held += 1
            current.attempt.held_since = now()
            current.attempt.note("answered the opening question correctly", now())
        current.keep()
        return why

    def hint(self, current: Current) -> str:
        """Return the next hint, or repeat the last hint if all have been shown."""
        hints = current.lab.words.hints
        if current.attempt.hints < len(hints):
            current.attempt.hints += 1
            current.attempt.note(f"hint {current.attempt.hints}", now())
            current.keep()
        return hints[current.attempt.hints - 1]

    def see_solution(self, current: Current) -> None:
        """Record that the learner has viewed the solution."""
        if not current.attempt.saw_solution:
            current.attempt.saw_solution = True
            current.attempt.note("viewed the solution", now())
            current.keep()
        if current.attempt.solved_after is None:
            with edit_progress(self.place) as progress:
                progress.of(current.lab.name).seen = True

    def clean(self) -> list[str]:
        """Delete all lab directories, keeping the learner's progress and notes. Returns the names of the deleted labs."""
        with self.place.held():
            self._pause()
            removed = []
            for lab_dir in self._lab_directories():
                stop_supervisor(lab_dir)
                lab_dir.clear()
                notes = lab_dir.host / "notes"
                if not (file_status.is_dir(notes) and any(notes.iterdir())):
                    remove(lab_dir.directory)
                removed.append(lab_dir.directory.name)
            if removed:
                self._make_current("")
            return removed

    def _lab_directories(self) -> list[LabDirectory]:
        if not file_status.is_dir(self.place.directory):
            return []
        return [self.place.of(path.name) for path in sorted(self.place.directory.iterdir()) if file_status.is_dir(path)]

    def _achieve(self, attempt: Attempt) -> None:
        assert attempt.solved_after is not None
        with edit_progress(self.place) as progress:
            achieved = progress.of(attempt.lab)
            is_better = achieved.solved_after is None or attempt.solved_after < achieved.solved_after
            if is_better and not attempt.saw_solution:
                progress.labs[attempt.lab] = Achievement(attempt.solved_after, attempt.hints, now())

    def _make_current(self, name: str) -> None:
        with edit_progress(self.place) as progress:
            progress.current = name


def _is_free(port: int) -> bool:
    return free_ports(1, (port,)) == (port,)


# --- preflight checks ---
# These checks prevent labs from starting on a control-plane host, as root or with too little disk space.


NEEDED_BYTES, LEFT_BYTES = 1 << 30, 1 << 27
"""The free disk space required to start a lab and to resume one, respectively. etcd preallocates 64 MiB for its WAL."""
CLUSTER_MARKS = (Path("etc/kubernetes/manifests"), Path("var/lib/etcd"))


def refuse_machine(marks: tuple[Path, ...] = CLUSTER_MARKS) -> None:
    """Raise `LabRefused` if the user is root or the machine appears to be part of a cluster."""
    paths = (machine.root() / mark for mark in marks)
    found = [str(path) for path in paths if os.path.lexists(path)]
    if found:
        raise errors.LabRefused(
            "labs cannot be run on this machine because it may be part of a cluster",
            where=", ".join(found),
            why=errors.LabRefused.kind.meaning,
        )
    if os.geteuid() == 0:
        raise errors.LabRefused(
            "labs cannot be run as root",
            why=errors.LabRefused.kind.meaning,
            next_step="run the command as a regular user, without sudo; in a container, run `useradd -m learner; su "
            "- learner` first",
        )


def refuse_full_disk(labs_dir: LabsDirectory, needed: int = NEEDED_BYTES) -> None:
    """Raise `TargetFull` if the disk has less free space than a lab needs."""
    step = "free up disk space; `backstay lab clean` deletes the lab directories but keeps your progress and notes"
    require_room(labs_dir.directory, needed, "a lab", next_step=step)
