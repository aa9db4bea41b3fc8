"""`backstay ctl watch`: print changes to a key or range, optionally running a command for each change, or read several
watch requests from stdin.

The key and range end can also be set with ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END. The command to run follows
`--`.
"""

import os
import signal
import subprocess
import sys
import threading
from dataclasses import dataclass, field
from typing import Any, NamedTuple, NoReturn

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.commands.ctl.decorator import (
    BAD_ARGUMENTS,
    INTERRUPTED,
    INVALID_INPUT,
    Ctl,
    CtlCommand,
    arguments,
    ctl_command,
    error_message,
    flag,
    number,
    print_line,
)
from backstay.cli.commands.ctl.signals import interruptible
from backstay.cli.commands.ctl.txn import arguments_of
from backstay.cli.error_handler import EtcdctlFailure
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.kv import event_name, watch_answer
from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import FROM_KEY, prefix_end
from backstay.etcd.messages.watch import message_of
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.services.watch import Watcher
from backstay.etcd.threads import Worker

BAD_NUMBER = "bad number of arguments"
KEY_VARIABLE, RANGE_END_VARIABLE = "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"


@dataclass(frozen=True, slots=True)
class Watched:
    """The key range to watch and the command to run for each event. `program` is empty if there is no command."""

    key: bytes
    range_end: bytes
    program: tuple[str, ...]


def watched(
    words: tuple[str, ...],
    program: tuple[str, ...] | None,
    *,
    variable_key: str,
    variable_range_end: str,
    prefix: bool,
) -> Watched:
    """Determine what to watch from the arguments and environment variables. `program` is None if `--` was not given.
    Invalid arguments raise the same errors as in etcdctl.
    """
    if program is not None and not program:
        raise _refused(f"{BAD_NUMBER} (found separator --, but no commands)")
    if variable_key:
        if words:
            raise _refused(f"{BAD_NUMBER} (found conflicting environment key)")
        words = (variable_key, variable_range_end) if variable_range_end else (variable_key,)
    if not words:
        raise _refused(BAD_NUMBER)
    key = golang.bytes_of(words[0])
    range_end = golang.bytes_of(words[1]) if len(words) == 2 else b""
    if prefix:
        if len(words) == 2:
            raise _refused("`range_end` and `--prefix` are mutually exclusive")
        key, range_end = key or b"\x00", prefix_end(key) if key else FROM_KEY
    return Watched(key, range_end, program or ())


def _refused(sentence: str) -> EtcdctlFailure:
    return EtcdctlFailure(sentence, BAD_ARGUMENTS)


_PROGRAM = "backstay.watch.program"


class WatchCommand(CtlCommand):
    """A command that keeps the arguments before and after `--` separate, which click would otherwise merge."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if "--" in args:
            separator = args.index("--")
            ctx.meta[_PROGRAM] = tuple(args[separator + 1 :])
            args = args[:separator]
        return super().parse_args(ctx, args)


@dataclass(slots=True)
class Screen:
    """Prints the responses from all of a command's watches without interleaving them, and runs the user's command for
    each event.
    """

    ctl: Ctl
    lock: threading.Lock = field(default_factory=threading.Lock)

    def follow(self, watcher: Watcher, program: tuple[str, ...]) -> None:
        """Print watch responses until the watch finishes. If etcd cancels the watch, print the reason to stderr."""
        try:
            for batch in watcher:
                with self.lock:
                    self._print(message_of(batch), program)
        except errors.BackstayError as problem:
            with self.lock:
                print_line(f"watch was canceled ({error_message(problem)})", err=True)

    def _print(self, response: rpc.WatchResponse, program: tuple[str, ...]) -> None:
        if not response.events:
            print_line(f"progress notify: {response.header.revision}")
        self.ctl.show(watch_answer(response, is_hex=self.ctl.is_hex))
        sys.stdout.flush()
        if not program:
            return
        for event in response.events:
            self._run(program, {
                "ETCD_WATCH_REVISION": str(response.header.revision),
                "ETCD_WATCH_EVENT_TYPE": golang.quoted(event_name(event)),
                "ETCD_WATCH_KEY": golang.quoted(event.kv.key),
                "ETCD_WATCH_VALUE": golang.quoted(event.kv.value),
            })  # fmt: skip

    def _run(self, program: tuple[str, ...], variables: dict[str, str]) -> None:
        if (failure := run_program(program, variables)) is not None:
            shown = " ".join(golang.quoted(word) for word in program)
            print_line(f"command [{shown}] error ({failure.why})", err=True)
            raise ProgramFailed


class ProgramFailed(Exception):
    """Raised to stop a watch when the command run for an event fails."""


@ctl_command(
    cls=WatchCommand,
    examples="""
    backstay ctl watch /registry/pods/ --prefix
    backstay ctl watch app/config --rev 4711 --prev-kv -w json
    backstay ctl watch app/config -- sh -c 'echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY'
    backstay ctl watch --interactive
    """,
)
@arguments("[KEY [RANGE_END]] [-- PROGRAM [ARGS]...]")
@flag("--interactive", "-i", help="Read `watch ...` and `progress` commands from standard input.")
@flag("--prefix", help="Match all keys that start with KEY.")
@number("--rev", help="Start watching from this revision; 0 means from now.")
@flag("--prev-kv", help="Also print the previous value.")
@flag("--progress-notify", help="Periodically print the current revision while there are no changes.")
def command(*, ctl: Ctl, words: tuple[str, ...], interactive: bool, **flags: Any) -> int:
    """Watch KEY or a range of keys and print each change until interrupted.

    PROGRAM is run for each event with the environment variables ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and
    ETCD_WATCH_VALUE. All values except the revision are enclosed in quotation marks.
    """
    environment = invocation.current().environment
    key, range_end = environment.get(KEY_VARIABLE, ""), environment.get(RANGE_END_VARIABLE, "")
    if range_end and not key:
        sentence = f"{KEY_VARIABLE} is empty but got {RANGE_END_VARIABLE}={golang.quoted(range_end)}"
        raise EtcdctlFailure(sentence, BAD_ARGUMENTS)
    if interactive:
        with ctl.client(requires_leader=True) as client:
            _interactive(ctl, client, (key, range_end))
    program = click.get_current_context().meta.get(_PROGRAM)
    # Validate the arguments before connecting.
    wanted = watched(words, program, variable_key=key, variable_range_end=range_end, prefix=flags["prefix"])
    with interruptible(), ctl.client(requires_leader=True) as client, _watcher(client, wanted, **flags) as watcher:
        try:
            Screen(ctl).follow(watcher, wanted.program)
        except ProgramFailed:
            return 1
    raise EtcdctlFailure("watch is canceled by the server", INTERRUPTED)


class ProgramFailure(NamedTuple):
    """The reason a child process failed, worded as in Go, and the exit status that etcdctl uses for it."""

    why: str
    status: int = 1


def run_program(program: tuple[str, ...], variables: dict[str, str]) -> ProgramFailure | None:
    """Run a command with additional environment variables. Return None if it succeeds, or the failure otherwise. As in
    etcdctl, the command keeps running if backstay is interrupted.
    """
    try:
        child = subprocess.Popen(program, env={**os.environ, **variables})
    except FileNotFoundError:
        return ProgramFailure(f"exec: {golang.quoted(program[0])}: executable file not found in $PATH")
    except OSError as problem:
        return ProgramFailure(f"fork/exec {program[0]}: {(problem.strerror or str(problem)).lower()}")
    Worker(child.wait, "backstay-program").wait()
    if child.returncode < 0:
        return ProgramFailure(f"signal: {(signal.strsignal(-child.returncode) or '').lower()}", 255)
    return ProgramFailure(f"exit status {child.returncode}", child.returncode) if child.returncode else None


def _read_line() -> str:
    """Read the next line from standard input on another thread, so that the calling thread can still handle signals."""
    lines: list[bytes] = []
    Worker(lambda: lines.append(sys.stdin.buffer.readline()), "backstay-input").wait()
    return golang.text_of(b"".join(lines))


def _watcher(
    client: Client, wanted: Watched, *, prefix: bool, rev: int, prev_kv: bool, progress_notify: bool
) -> Watcher:
    return client.watch(
        wanted.key, range_end=wanted.range_end, start_revision=rev, previous=prev_kv, progress_notify=progress_notify
    )


def _interactive(ctl: Ctl, client: Client, variables: tuple[str, str]) -> NoReturn:
    """Read commands from standard input and start a watch for each `watch ...` line. End of input raises an error, as
    in etcdctl.
    """
    screen = Screen(ctl)
    watchers: list[Watcher] = []
    threads: list[threading.Thread] = []
    try:
        while line := _read_line():
            if not line.endswith("\n"):
                break
            line = line.removesuffix("\n")
            match list(arguments_of(line)):
                case []:
                    print_line(f"Invalid command: {line} (watch and progress supported)", err=True)
                case ["watch"] if not variables[0]:
                    print_line(f"Invalid command {line} (command type or key is not provided)", err=True)
                case ["watch", *words]:
                    watcher, program = _watch_of_line(client, words, variables)
                    watchers.append(watcher)
                    threads.append(threading.Thread(target=_follow, args=(screen, watcher, program), daemon=True))
                    threads[-1].start()
                case ["progress", *_]:
                    for watcher in watchers:
                        watcher.request_progress()
                case _:
                    print_line(f"Invalid command {line} (only support watch)", err=True)
    finally:
        for watcher in watchers:
            watcher.cancel()
        for thread in threads:
            thread.join()
    raise EtcdctlFailure("error reading watch request line: EOF", INVALID_INPUT)


def _watch_of_line(client: Client, words: list[str], variables: tuple[str, str]) -> tuple[Watcher, tuple[str, ...]]:
    ctx = command.make_context("watch", words)
    flags = {name: value for name, value in ctx.params.items() if name not in ("words", "interactive")}
    key, range_end = variables
    wanted = watched(
        tuple(ctx.params["words"]), ctx.meta.get(_PROGRAM), variable_key=key, variable_range_end=range_end,
        prefix=flags["prefix"],
    )  # fmt: skip
    return _watcher(client, wanted, **flags), wanted.program


def _follow(screen: Screen, watcher: Watcher, program: tuple[str, ...]) -> None:
    try:
        screen.follow(watcher, program)
    except ProgramFailed:
        os._exit(1)  # Exit immediately, as etcdctl does. No cleanup is needed.
