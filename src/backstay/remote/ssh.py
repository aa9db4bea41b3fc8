"""Calls functions on a remote host using the system's `ssh` and `sudo`. The `session` module implements the remote
side.

ssh uses the user's own configuration, agent and known hosts. The remote command is a fixed string, so no names are
passed to a shell.
"""

import contextlib
import json
import os
import queue
import shlex
import subprocess
import threading
import typing
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import backstay
from backstay import errors
from backstay.errors.suggest import OWN, on_host, suggest
from backstay.remote.session import HEARTBEAT_SECONDS, Session, name_of
from backstay.remote.session_cipher import SessionCipher
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.runtime.workers import outcome
from backstay.text.typed_json import from_json, to_json

_PROMPT = "backstay-needs-password"
_SCRIPT = (
    "PATH=$PATH:/usr/local/bin; program=$(command -v backstay) || program=backstay; "
    'set -- "$program" --remote-session; [ "$(id -u)" = 0 ] || set -- sudo -S -p backstay-needs-password "$@"; exec "$@"'
)
LOCAL_COMMAND = ("/bin/sh", "-c", _SCRIPT)
_IGNORING_HANGUP = ("/bin/sh", "-c", 'trap "" HUP; exec "$@"', "sh")
"""A command prefix that ignores SIGHUP so that the connection survives the loss of the terminal. The connection ends
when its input is closed.
"""
_SSH_OPTIONS = (
    "-T",
    "-oConnectTimeout=20",
    "-oServerAliveInterval=15",
    "-oClearAllForwardings=yes",
    "-oRemoteCommand=none",
)
_OF_THE_CALLER = frozenset((
    errors.Usage, errors.HostRefused, errors.HostsDiffer, errors.NoEtcdFound, errors.KeyUnavailable, errors.MembersRunning,
    errors.RollbackRefused, errors.SourceUnclear,
))  # fmt: skip
"""The errors that the user normally fixes by changing the local command, rather than by doing something on the remote host."""
_LOGIN_SECONDS = 300.0
_EXIT_SECONDS = 5.0
_KEPT_BYTES = 2000


def ssh_command(name: str) -> tuple[str, ...]:
    """Return the ssh command that starts a session on the host `name`."""
    return ("ssh", *_SSH_OPTIONS, "--", name, shlex.join(LOCAL_COMMAND))


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """The environment and callbacks on the administrator's machine.

    `password` is called with a host name and the number of failed attempts, and returns the sudo password or None to
    give up.
    """

    environment: Mapping[str, str]
    clock: Clock
    password: Callable[[str, int], str | None]
    show_phase: Callable[[str], None]
    warn: Callable[[str], None]


class RemoteHost(Closing):
    """A session on a remote host. `clock_offset` is the number of seconds by which the host's clock is ahead of the
    local clock.

    The constructor raises `HostUnreachable` if it cannot connect, or `HostsDiffer` if the host runs a different
    backstay version.
    """

    def __init__(self, name: str, command: Sequence[str], caller: Caller) -> None:
        self.name = name
        self.is_busy = False
        """Whether a call is still awaiting its response. After Ctrl-C, the next call would receive that response by mistake."""
        self._caller = caller
        self._messages: queue.SimpleQueue[dict[str, Any] | None] = queue.SimpleQueue()
        self._linked: Mapping[str, RemoteHost] = {}
        self._stderr = b""
        # Output printed before the session starts, in which an SSH forced command may explain why access was denied.
        self._greeting = b""
        self._writing = threading.Lock()
        self._closed = threading.Event()
        self._process = subprocess.Popen(
            [*_IGNORING_HANGUP, *command],
            env=dict(caller.environment),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        self._stderr_reader = self._start(self._read_stderr)
        self._start(self._read_stdout)
        try:
            greeting = self._log_in()
        except BaseException:
            self.close()
            raise
        self.clock_offset: float = greeting["time"] - caller.clock.now().timestamp()
        self._cipher = SessionCipher()
        self._host_key: str = greeting.get("key", "")
        self._start(self._send_heartbeats)

    def call[*Arguments, Result](
        self, function: Callable[[Session, *Arguments], Result], *arguments: *Arguments
    ) -> Result:
        """Run `function` on the host and return its result. Remote errors are re-raised with the host's name, and
        `HostUnreachable` is raised if the connection closes.
        """
        # If the host did not send a session key, it runs an older build with the same version number. Do not call it,
        # because that build would need the secrets to be sent unencrypted.
        if not self._host_key:
            raise self._other_version(f"an earlier build of backstay {backstay.__version__}")
        encrypted = self._cipher.encrypt(to_json(arguments), self._host_key)
        self._write(json.dumps({"call": name_of(function), "arguments": encrypted, "key": self._cipher.public_key}))
        failure = None
        self.is_busy = True
        while (message := self._messages.get()) is not None:
            self.is_busy = "result" not in message and "error" not in message
            match message:
                case {"result": text}:
                    value = self._cipher.decrypt(text, self._host_key)
                    result: Result = from_json(typing.get_type_hints(function)["return"], value)
                    return result
                case {"error": fields}:
                    raise failure or self._error_of(fields)
                case {"request": request}:
                    failure = outcome(partial(self._carry_out, request))
                    self._write(json.dumps({"done": failure is None}))
                case {"phase": phase}:
                    self._caller.show_phase(f"{self.name}: {phase}")
                case {"warning": warning}:
                    self._caller.warn(f"{self.name}: {warning}")
        self._messages.put(None)
        raise self._unreachable(f"the connection to {self.name} was closed")

    def link(self, other: RemoteHost) -> None:
        """Start relaying `Tunnel` streams between this host and `other`."""
        self._linked = {**self._linked, other.name: other}
        other._linked = {**other._linked, self.name: self}

    def close(self) -> None:
        """Close the session. A call that is still running on the host runs to completion."""
        self._closed.set()
        assert self._process.stdin is not None
        with self._writing, contextlib.suppress(OSError):
            self._process.stdin.close()
        try:
            self._process.wait(_EXIT_SECONDS)
        except subprocess.TimeoutExpired:
            with contextlib.suppress(PermissionError):  # A local sudo process may not accept signals from this user.
                self._process.terminate()

    def _carry_out(self, request: str) -> None:
        """Handle a request from the host. Only sessions in pods send requests, so this base implementation rejects them."""
        raise errors.HostRefused(f"received an unknown request from {self.name}")

    def _log_in(self) -> dict[str, Any]:
        failures = 0
        with contextlib.suppress(queue.Empty):
            while (message := self._messages.get(timeout=_LOGIN_SECONDS)) is not None:
                if message.get("backstay") == backstay.__version__:
                    return message
                if "backstay" in message:
                    raise self._other_version(f"backstay {message['backstay']}")
                if _PROMPT in message:
                    self._answer_sudo(failures)
                    failures += 1
        problem = self._unreachable(f"cannot start a session on {self.name}")
        problem.why = " ".join([*self._greeting.decode(errors="replace").split(), *problem.why.split()])
        raise problem

    def _answer_sudo(self, failures: int) -> None:
        password = self._caller.password(self.name, failures)
        if password is None:
            raise errors.HostRefused(
                f"{self.name}: sudo requires a password",
                next_step="run the command interactively, or log in as a user with passwordless sudo: --hosts USER@HOST",
            )
        self._write(password)

    def _write(self, line: str) -> None:
        """Write a line to the session. Errors are ignored because a broken connection is detected as EOF on its output."""
        assert self._process.stdin is not None
        with self._writing, contextlib.suppress(OSError, ValueError):
            self._process.stdin.write(line.encode() + b"\n")
            self._process.stdin.flush()

    def _start(self, work: Callable[[], None]) -> threading.Thread:
        thread = threading.Thread(target=work, name="backstay-ssh", daemon=True)
        thread.start()
        return thread

    def _read_stdout(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as lines:
            for line in lines:
                try:
                    if isinstance(message := json.loads(line), dict):
                        self._deliver(message)
                except ValueError:  # Login scripts may print arbitrary text.
                    self._greeting = self._greeting[-_KEPT_BYTES:] + line[:_KEPT_BYTES]
        self._messages.put(None)

    def _deliver(self, message: dict[str, Any]) -> None:
        if "stream" not in message:
            self._messages.put(message)
        elif (receiver := self._linked.get(message["host"])) is not None:
            receiver._write(json.dumps({**message, "host": self.name}))

    def _read_stderr(self) -> None:
        assert self._process.stderr is not None
        with self._process.stderr as stream:
            while piece := os.read(stream.fileno(), _KEPT_BYTES):
                _, prompt, self._stderr = (self._stderr[-_KEPT_BYTES:] + piece).rpartition(_PROMPT.encode())
                if prompt:
                    self._messages.put({_PROMPT: True})

    def _send_heartbeats(self) -> None:
        while not self._closed.wait(HEARTBEAT_SECONDS):
            self._write("")

    def _error_of(self, fields: Mapping[str, str]) -> errors.BackstayError:
        kind = errors.error_class(fields["code"])
        return kind(
            f"{self.name}: {fields['what']}",
            where=fields["where"],
            why=fields["why"],
            next_step=self._located(kind, fields["next_step"]),
        )

    def _located(self, kind: type[errors.BackstayError], step: str) -> str:
        """Return the advice from a remote error, prefixed with the host's name if it must be carried out there."""
        return step if kind in _OF_THE_CALLER else f"on {self.name}, {step}"

    def _unreachable(self, what: str) -> errors.BackstayError:
        self._stderr_reader.join(_EXIT_SECONDS)
        check = on_host(self.name, suggest(OWN, "sudo backstay version"))
        return errors.HostUnreachable(
            what,
            where=self.name,
            why=" ".join(self._stderr.decode(errors="replace").split()),
            next_step=f"check that `{check}` works",
        )

    def _other_version(self, found: str) -> errors.BackstayError:
        return errors.HostsDiffer(
            f"{self.name} runs {found}, but this machine runs backstay {backstay.__version__}",
            next_step="install the same version on all machines, or run the command on one of the hosts",
        )
