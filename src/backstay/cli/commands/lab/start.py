"""The `backstay lab start`, `resume` and `reset` commands, which set up a lab's broken cluster. `start` and `resume`
also open a shell in it.
"""

import random
import signal
import subprocess
import time
from pathlib import Path

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.commands.lab import output
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.lab.cluster.launcher import Supervisor, find_supervisor
from backstay.lab.cluster.settings import BACKSTAY
from backstay.lab.current import Current
from backstay.lab.definition import NAMES, Lab, load
from backstay.lab.isolation import console_socket
from backstay.lab.lifecycle import Practice, Start
from backstay.lab.shell import real_etcd, shell_command, shell_environment
from backstay.lab.state.attempt import now
from backstay.text.durations import read_length
from backstay.text.plural import counted

USUAL = "90m"
_ETCD = click.option(
    "--etcd",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The etcd binary to use for the lab. Default for a new lab: the one on PATH.",
)
_FOR = click.option(
    "--for",
    "length",
    default=USUAL,
    metavar="DURATION",
    help="Pause the lab automatically after this duration. Default: 90m.",
)
_NO_SHELL = click.option(
    "--no-shell", is_flag=True, help="Do not open a lab shell. You can open one later with `backstay lab resume`."
)


@own_command(
    examples="""
    backstay lab start
    backstay lab start exam
    # for a GameDay: someone else repairs the cluster without knowing what is wrong
    backstay lab start --blind
    backstay lab start quota --etcd /opt/etcd-3.6/etcd --for 2h
    """,
    asks=True,
)
@_ETCD
@_FOR
@_NO_SHELL
@click.option("--blind", is_flag=True, help="Start a random lab without showing its title.")
@output.lab_argument(required=False)
def start(call: Call, *, name: str | None, etcd: Path | None, length: str, no_shell: bool, blind: bool) -> None:
    """Set up the practice lab NAME, open a shell in it and start the clock.

    If you omit NAME, the next unsolved lab is started. The lab runs in a single directory, listens only on loopback and stops
    automatically. If the kernel allows you to create user namespaces, the shell is isolated from your real clusters. If etcd
    is not installed, all labs except `quorum` use the embedded server instead.
    """
    practice = output.practice()
    lab = load(name or _chosen(practice, blind))
    running = practice.current()
    if running is not None and running.attempt.is_running:
        what = "Restart it" if running.lab.name == lab.name else f"Pause it and start {lab.name}"
        call.confirm(f"{running.lab.name} is running. {what}?")
    elif (before := practice.left().get(lab.name)) is not None and before.held:
        at = f"paused at {output.clock(before.spent)} with {counted(before.held, 'goal')} met"
        call.confirm(f"{lab.name} is {at}; you can continue it with `backstay lab resume`. Restart it instead?")
    options = _start_options(etcd, length, is_owned=not no_shell, is_blind=blind)
    _begin(practice, lab, options, call)


@own_command(examples="backstay lab resume\nbackstay lab resume exam --for 2h")
@_FOR
@_NO_SHELL
@output.lab_argument(required=False)
def resume(call: Call, *, name: str | None, length: str, no_shell: bool) -> None:
    """Resume the most recent lab, or NAME, with the same files, hints and elapsed time."""
    practice = output.practice()
    before = practice.current()
    if name and before is not None and before.lab.name != name:
        before = None
    is_inside = before is not None and output.is_inside(before.place)
    options = _start_options(None, length, is_owned=not (no_shell or is_inside))
    is_there = before is not None and find_supervisor(before.place) is not None
    console = _console_socket(call)
    current, _ = practice.resume(options, name or "")
    change = output.last_change(current.place.host)
    reported = f"Elapsed time: {output.clock(current.attempt.seconds(now()))}. {change}".rstrip()

    def text() -> str:
        """Format the task description and elapsed time. This is deferred until printing because the terminal width is
        not known earlier.
        """
        story = output.story(current.lab.words, is_blind=current.attempt.is_blind)
        return "\n".join([story, "", reported, output.orientation(current.lab.words, current.attempt)])

    call.show(_data(current), text)
    if not (no_shell or is_inside or call.output is not Format.TABLE):
        _shell(practice, current, console, is_owner=not is_there)


@own_command(examples="backstay lab reset\nbackstay lab reset exam --yes", asks=True)
@_ETCD
@_FOR
@output.lab_argument(required=False)
def reset(call: Call, *, name: str | None, etcd: Path | None, length: str) -> None:
    """Recreate the broken cluster and reset the clock to 0:00. Your files in notes/ are kept."""
    practice = output.practice()
    current = practice.current()
    chosen = name or (current.lab.name if current is not None else "")
    if not chosen:
        raise errors.LabAbsent("there is no lab to reset")
    call.confirm("This recreates the broken cluster and resets the clock to 0:00. Continue?")
    if current is not None and find_supervisor(current.place) is not None:
        # Enter the running lab's isolated environment before recreating the lab. The user's shell is still open in that
        # environment, so the new lab must use the same one.
        current = practice.inside()
    before = current.settings if current is not None and current.lab.name == chosen else None
    engine = _engine(etcd)
    if before is not None and etcd is None and before.engine != BACKSTAY:
        engine = _engine(Path(before.programs["etcd"][0]))
    options = Start(engine, _until(length))
    _begin(practice, load(chosen), options, call)


def _chosen(practice: Practice, is_blind: bool) -> str:
    """Return the name of the first unsolved lab, or of the first lab if all are solved. If `is_blind` is set, choose a
    random lab instead.
    """
    if is_blind:
        return random.choice(NAMES)
    progress = practice.progress
    return next((name for name in NAMES if not progress.is_solved(name)), NAMES[0])


def _start_options(etcd: Path | None, length: str, *, is_owned: bool, is_blind: bool = False) -> Start:
    return Start(_engine(etcd), _until(length), is_blind=is_blind, is_owned=is_owned)


def _engine(etcd: Path | None) -> EtcdProgram | None:
    return real_etcd(etcd, invocation.current().environment)


def _until(length: str) -> float:
    try:
        seconds = read_length(length).seconds or 0
    except ValueError as problem:
        raise errors.Usage(str(problem), where="--for", next_step="specify a duration, such as 90m or 2h") from problem
    if seconds < 60:
        raise errors.Usage(
            "the lab duration must be at least one minute",
            where="--for",
            next_step="specify a duration, such as 90m or 2h",
        )
    return now() + seconds


def _begin(practice: Practice, lab: Lab, options: Start, call: Call) -> None:
    begun = time.monotonic()
    console = _console_socket(call)
    current, supervisor = practice.begin(lab, options, output.Steps(call.reporting))
    took = time.monotonic() - begun
    call.show(_data(current), lambda: _opening(current, supervisor, took))
    if options.is_owned and call.output is Format.TABLE:
        _shell(practice, current, console, is_owner=True)


def _opening(current: Current, supervisor: Supervisor, took: float) -> str:
    """Format the introduction shown when a lab starts."""
    settings, attempt = current.settings, current.attempt
    who = "embedded server instead of etcd" if settings.engine == BACKSTAY else f"etcd {settings.version}"
    lines = [f"The cluster is up ({took:.0f} s, {who}). The rest of this machine is not affected."]
    if supervisor.refused:
        lines.append(
            "The lab's own tools refuse to connect to addresses outside the lab. Other programs can still reach "
            "those addresses, because this kernel cannot isolate them."
        )
    if current.lab.disk_mebibytes and not supervisor.has_disk:
        lines.append(
            "This kernel does not allow a small test disk to be mounted, so the lab uses an etcd quota instead."
        )
    lines += ["", output.story(current.lab.words, is_blind=attempt.is_blind), ""]
    lines.append(output.orientation(current.lab.words, attempt))
    return "\n".join(lines)


def _console_socket(call: Call) -> int:
    """Open the socket for the web console and return its file descriptor, which stays open until the command exits.
    Call this before entering the lab's isolated environment, so that the socket is outside it.
    """
    return click.get_current_context().with_resource(console_socket.open_socket(call.environment)).fileno()


def _shell(practice: Practice, current: Current, console: int, *, is_owner: bool) -> None:
    """Open a shell in the lab. If `is_owner` is true, the lab is paused when the user leaves this shell."""
    environment = shell_environment(current.lab, current.place, current.settings, invocation.current().environment)
    environment[console_socket.VARIABLE] = str(console)
    if current.attempt.is_blind:
        environment["LAB_NAME"] = "lab"
    # Ignore Ctrl-C here because it is intended for the processes running in the shell.
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        subprocess.run(
            shell_command(current.place), cwd=current.place.host, env=environment, pass_fds=[console], check=False
        )
    finally:
        signal.signal(signal.SIGINT, before)
        latest = practice.current() if is_owner else None
        if latest is not None and latest.lab.name == current.lab.name and practice.pause() is not None:
            at = output.clock(latest.attempt.seconds(now()))
            is_solved = latest.attempt.solved_after is not None
            step = "backstay lab" if is_solved else "backstay lab resume"
            click.echo(
                f"{latest.lab.name} is {'finished' if is_solved else f'paused at {at}'}, and its processes have been "
                f"stopped. Next: {step}"
            )


def _data(current: Current) -> dict[str, object]:
    """Return the details that a script needs to use the lab, such as its directory, endpoint and environment variables."""
    settings = current.settings
    environment = shell_environment(current.lab, current.place, settings, {})
    return {
        "lab": current.lab.name,
        "directory": str(current.place.host),
        "engine": settings.engine,
        "version": settings.version,
        "endpoint": settings.endpoint,
        "environment": environment,
        "question": current.lab.words.question,
    }
