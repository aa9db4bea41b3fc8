"""Manages the server process: resource limits, signal handling and systemd notifications.

* SIGTERM and SIGINT let in-flight requests finish, close streams and the data directory, and exit with status 0. A
  second signal stops the server immediately.
* SIGHUP reloads the certificates and any encryption keys. If the new files are unusable, the server keeps using the old
  ones.
"""

import asyncio
import contextlib
import logging
import resource
import signal
import sys
from collections.abc import Callable, Coroutine, Mapping
from typing import Protocol

import click

from backstay.errors import BackstayError
from backstay.runtime.malloc import SERVER_KEPT_BYTES, keep_small_blocks
from backstay.server import sd_notify
from backstay.telemetry.log import fields

SWITCH_SECONDS = 0.0005
"""The interpreter's thread switch interval, which limits how long the database thread waits for another Python thread.
Python's default of 5 ms would add latency to every request.
"""


def prepare_process() -> None:
    """Tune the process for serving. This shortens the thread switch interval and retains some freed memory for reuse.
    It also raises the open file limit, because each connection needs up to three file descriptors.
    """
    sys.setswitchinterval(SWITCH_SECONDS)
    keep_small_blocks(SERVER_KEPT_BYTES)
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):  # Some systems report a hard limit that cannot be set.
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


GRACE_SECONDS = 5.0
"""The time that in-flight requests have to finish after a shutdown signal."""

_log = logging.getLogger(__name__)


class Served(Protocol):
    """An opened server, which accepts connections between the calls to `start` and `stop`."""

    @property
    def traffic(self) -> tuple[tuple[str, str, bool], ...]:
        """The protocol (such as `grpc+http`), address and TLS status of each listener. Available after `start`."""
        ...

    async def start(self) -> None:
        """Start listening. Raise `ListeningFailed` if an address cannot be bound, and `ServerCertificateUnusable` if a
        certificate cannot be loaded.
        """
        ...

    async def wait(self) -> None:
        """Wait until the server stops. If an error stopped it, raise that error."""
        ...

    async def stop(self, grace_seconds: float) -> None:
        """Wait up to `grace_seconds` for in-flight requests to finish, then shut down."""
        ...

    def reload_certificates(self) -> None:
        """Reload the TLS certificates. Raise `ServerCertificateUnusable` if they cannot be loaded."""
        ...


async def serve(
    served: Served,
    environment: Mapping[str, str],
    reload_keys: Callable[[], Coroutine[None, None, None]] | None = None,
    greeting: str = "",
) -> None:
    """Serve until a shutdown signal is received, printing `greeting` once clients can connect.

    If the database fails, raise its error.
    """
    loop = asyncio.get_running_loop()
    signalled = asyncio.Event()
    signals: list[signal.Signals] = []

    reloading: set[asyncio.Task[None]] = set()

    def reload() -> None:
        _reload(served, environment)
        if reload_keys is not None:
            task = asyncio.ensure_future(_change_keys(reload_keys()))
            reloading.add(task)  # Keep a reference so that the task is not garbage-collected before it finishes.
            task.add_done_callback(reloading.discard)

    def stop(number: signal.Signals) -> None:
        signals.append(number)
        signalled.set()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop, number)
    # If SIGHUP is ignored, as under `nohup`, leave it ignored.
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        loop.add_signal_handler(signal.SIGHUP, reload)
    try:
        await served.start()
        _announce(served, environment)
        if greeting:
            click.echo(greeting)
        over, ended = asyncio.ensure_future(served.wait()), asyncio.ensure_future(signalled.wait())
        await asyncio.wait((over, ended), return_when=asyncio.FIRST_COMPLETED)
        ended.cancel()
        if over.done():
            _report_failure(over)
        else:
            name = signal.strsignal(signals[0])
            _log.info("received signal; shutting down", extra=fields(signal=(name or signals[0].name).lower()))
        sd_notify.notify(environment, sd_notify.STOPPING)
        signalled.clear()
        await _stopped(served, signalled, hurry=over.done())
        await over
    finally:
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            loop.remove_signal_handler(number)


async def _stopped(served: Served, signalled: asyncio.Event, *, hurry: bool) -> None:
    """Stop the server, letting in-flight requests finish unless `hurry` is set or a second signal is received."""
    _log.info("closing etcd server")
    stopping = asyncio.ensure_future(served.stop(0.0 if hurry else GRACE_SECONDS))
    again = asyncio.ensure_future(signalled.wait())
    await asyncio.wait((stopping, again), return_when=asyncio.FIRST_COMPLETED)
    again.cancel()
    if not stopping.done():
        await served.stop(0.0)
    await stopping
    _log.info("closed etcd server")


def _announce(served: Served, environment: Mapping[str, str]) -> None:
    _log.info("ready to serve client requests")
    for traffic, address, secure in served.traffic:
        if secure:
            _log.info("serving client traffic securely", extra=fields(traffic=traffic, address=address))
        else:
            message = "serving client traffic insecurely; this is strongly discouraged!"
            _log.info(message, extra=fields(traffic=traffic, address=address))
    addresses = ",".join(address for _, address, _ in served.traffic)
    if sd_notify.notify(
        environment, sd_notify.READY, f"STATUS=serving on {addresses}", f"{sd_notify.ADDRESSES}={addresses}"
    ):
        _log.info("notified init daemon", extra=fields(state="ready"))


def _reload(served: Served, environment: Mapping[str, str]) -> None:
    sd_notify.notify(environment, *sd_notify.reloading())
    try:
        served.reload_certificates()
    except BackstayError as problem:
        _log.error(
            "cannot reload the certificates; continuing with the old certificates",
            extra=fields(error=str(problem)),
        )
    else:
        _log.info("certificates reloaded")
    sd_notify.notify(environment, sd_notify.READY)


async def _change_keys(change: Coroutine[None, None, None]) -> None:
    try:
        await change
    except BackstayError as problem:
        _log.error(
            "cannot reload the encryption keys; continuing with the old keys",
            extra=fields(error=str(problem)),
        )


def _report_failure(over: asyncio.Future[None]) -> None:
    problem = None if over.cancelled() else over.exception()
    if isinstance(problem, BackstayError):
        message = "a database failure occurred, so the server will not acknowledge any further requests"
        _log.critical(message, extra=fields(error=str(problem), code=problem.kind.code))
    elif problem is not None:
        _log.critical("the server failed", exc_info=problem)
