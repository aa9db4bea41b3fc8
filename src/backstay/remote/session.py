"""The remote side of --hosts. `backstay --remote-session` reads calls from stdin and writes responses to stdout:

    host:    {"backstay": VERSION, "time": SECONDS, "key": PUBLIC_KEY}
    caller:  {"call": NAME, "arguments": ENCRYPTED, "key": PUBLIC_KEY}
    caller:  an empty heartbeat line every few seconds
    host:    {"phase": TEXT} and {"warning": TEXT}, then {"result": ENCRYPTED} or {"error": {...}}
    host:    {"request": TEXT}, during a call
    caller:  {"done": true or false}, in response to a request
    both:    {"stream": ...}, at any time: see `tunnel`

Both sides must run the same version, so this protocol is not stable. Names and secrets are sent only in these messages,
never on a command line. If the caller disconnects, the current call runs to completion and no further calls are
started.
"""

import contextlib
import inspect
import json
import logging
import os
import queue
import select
import threading
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack
from functools import partial

import backstay
from backstay import errors
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.host import LocalHost
from backstay.remote.session_cipher import SessionCipher
from backstay.remote.tunnel import FRAME, Tunnel
from backstay.resolve.clusters import host_root
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import outcome
from backstay.telemetry import Progress, SilentProgress
from backstay.text.typed_json import from_json, to_json

_log = logging.getLogger(__name__)

HEARTBEAT_SECONDS = 5.0
SILENCE_SECONDS = 60.0
"""The caller is considered disconnected after this many seconds without input, because sshd can take hours to notice a
dead client.
"""


class Session:
    """The context passed as the first argument to every remotely callable function. It also serves as the call's
    `Reporter`.

    `keep_log` starts a diagnostic log with the given name. `while_connected` is closed as soon as the caller
    disconnects, and `until_exit` is closed after the last call finishes.
    """

    def __init__(self, environment: Mapping[str, str], output: int, keep_log: Callable[[str], None]) -> None:
        self.environment = environment
        self.host = LocalHost(host_root(environment))
        self.disk = LocalDisk()
        self.clock = SystemClock()
        self.keep_log = keep_log
        self.while_connected = ExitStack()
        self.until_exit = ExitStack()
        self.lines: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.tunnel = Tunnel(self.send)
        self._output = output
        self._sending = threading.Lock()

    def note(self, message: str, **fields: object) -> None:
        _log.info("%s", message)

    def warn(self, message: str, **fields: object) -> None:
        self.send(warning=message)

    def watch(self) -> Progress:
        return _SentProgress(self)

    def request(self, text: str) -> None:
        """Send a request to the caller and wait for it to complete. Raises `Interrupted` if the request fails or the
        caller disconnects.
        """
        self.send(request=text)
        if (line := self.lines.get()) is None:
            self.lines.put(None)
        if line is None or not json.loads(line).get("done"):
            raise errors.Interrupted(f"the machine that started this command did not complete the request `{text}`")

    def send(self, **message: object) -> None:
        """Send one message to the caller. Write errors are ignored so that a lost connection does not interrupt the
        current call.
        """
        with self._sending, contextlib.suppress(OSError), open(self._output, "wb", closefd=False) as stream:
            stream.write(b"\n" + json.dumps(message).encode() + b"\n")


class _SentProgress(SilentProgress):
    def __init__(self, session: Session) -> None:
        self._session = session

    def begin(self, phase: str, total_bytes: int | None) -> None:
        _log.info("%s", phase)
        self._session.send(phase=phase)


def name_of(function: Callable[..., object]) -> str:
    """Return the qualified name that identifies `function` in a remote call."""
    return f"{function.__module__}.{function.__name__}"


def serve(session: Session, functions: Iterable[Callable[..., object]], calls: int) -> None:
    """Handle the calls that arrive on the file descriptor `calls` until the caller disconnects."""
    by_name = {name_of(function): function for function in functions}
    requests, cipher = session.lines, SessionCipher()

    def receive() -> None:
        with session.while_connected, contextlib.suppress(OSError):
            for line in filter(None, _lines(calls)):
                if line.startswith(FRAME):
                    session.tunnel.receive(json.loads(line))
                else:
                    requests.put(line)
        requests.put(None)

    threading.Thread(target=receive, name="backstay-session", daemon=True).start()
    session.send(backstay=backstay.__version__, time=session.clock.now().timestamp(), key=cipher.public_key)
    with session.until_exit:
        while (line := requests.get()) is not None:
            result = outcome(partial(_run, session, by_name, cipher, line))
            if isinstance(result, BackstayError):
                _log.info("the call failed: %s", result.kind.code)
                fields = {"what": result.what, "where": result.where, "why": result.why, "next_step": result.next_step}
                session.send(error={"code": result.kind.code, **fields})
            else:
                session.send(result=result)


def _lines(descriptor: int) -> Iterator[bytes]:
    pending = b""
    while select.select([descriptor], [], [], SILENCE_SECONDS)[0] and (piece := os.read(descriptor, 1 << 20)):
        *lines, pending = (pending + piece).split(b"\n")
        yield from lines


def _run(session: Session, functions: Mapping[str, Callable[..., object]], cipher: SessionCipher, line: bytes) -> str:
    """Execute the call in `line` and return its encrypted result."""
    request = json.loads(line)
    function = functions[request["call"]]
    _log.info("call %s", function.__name__)
    kinds = typing.get_type_hints(function)
    _, *names = inspect.signature(function).parameters
    values = cipher.decrypt(request["arguments"], request["key"])
    arguments = [from_json(kinds[name], value) for name, value in zip(names, values, strict=True)]
    return cipher.encrypt(to_json(function(session, *arguments)), request["key"])
