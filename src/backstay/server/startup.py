"""Assemble the embedded server from its settings.

    settings -> open sockets, read certificates -> open database and engine -> handler -> frontend and HTTP

The sockets are opened first so that no data directory is created for a server that cannot listen. Everything must be
called on the event loop thread, although `open_server` may be called before the loop is running.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from random import Random, SystemRandom

from backstay import errors
from backstay.errors.findings import Finding
from backstay.formats.data_directory import MEMBER
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.server.handler.host_interface import Snapshot
from backstay.server.http.service import HttpOptions
from backstay.server.identity import MemberIdentity
from backstay.server.listeners.addresses import Addresses
from backstay.server.listeners.frontend import ChosenTransport
from backstay.server.listeners.listener import Serves
from backstay.server.runner.auto_compaction import AutoCompaction, PeriodicCompaction, RevisionCompaction
from backstay.server.runner.bcrypt_passwords import BcryptHashes
from backstay.server.runner.runner import (
    NO_IDENTITY,
    RunnerTools,
    RunningOptions,
    StoreRunner,
    open_runner,
    view_runner,
)
from backstay.server.runner.store_statistics import StoreStatistics
from backstay.server.settings import CompactionMode, ServerSettings
from backstay.server.store_server import ServerOptions, StoreServer
from backstay.store.durable import Founder, LocalStoreDisk, StoreOptions
from backstay.store.encryption import Sealing
from backstay.store.engine import EngineOptions
from backstay.store.state import StoreState
from backstay.store.tokens import SimpleTokens, TokenProvider
from backstay.text.go_syntax import duration
from backstay.text.values import hex_id
lazy from backstay.store.tokens.jwt import SignedTokens

_LARGEST_KEY_FILE = 1 << 20


class OpenedServer:
    """A server whose database and sockets are open. It serves clients between `start` and `stop`, and must be closed
    with `close`.
    """

    def __init__(
        self,
        runner: StoreRunner,
        settings: ServerSettings,
        addresses: Addresses,
        *,
        findings: Sequence[Finding] = (),
        closes: Callable[[], None] | None = None,
    ) -> None:
        self.runner = runner
        self.settings = settings
        self.findings = tuple(findings)
        """The problems that were detected when the database was opened."""
        self._addresses = addresses
        self._closes = closes
        cluster, member, term = runner.identity
        options = ServerOptions(
            identity=MemberIdentity(cluster, member, term),
            listeners=addresses.listeners,
            http=HttpOptions(
                origins=frozenset(settings.cors_origins),
                hosts=frozenset(settings.host_names),
                has_gateway=settings.serves_gateway,
            ),
            calls=settings.calls,
        )
        self._server = StoreServer(runner.handler, runner, StoreStatistics(runner), options, sockets=addresses.sockets)
        runner.handler.attach(self._server.inbox)

    @property
    def identity(self) -> Mapping[str, str]:
        """The cluster ID and member ID, formatted as etcd prints them."""
        cluster, member, _ = self.runner.identity
        return {"cluster-id": hex_id(cluster), "member-id": hex_id(member)}

    @property
    def ports(self) -> tuple[int, ...]:
        """The bound ports, starting with the client URLs, with 0 for Unix sockets."""
        return tuple(listener.port for listener in self._addresses.listeners)

    @property
    def traffic(self) -> tuple[tuple[str, str, bool], ...]:
        """The protocols (such as `grpc+http`), address and TLS status of each listener."""
        return tuple(
            (_protocols(listener.serves), listener.unix_path or listener.where, listener.tls is not None)
            for listener in self._addresses.listeners
        )

    @property
    def transport(self) -> ChosenTransport:
        """The transport in use and, if it is not the native transport, the reason for the fallback."""
        return self._server.transport

    async def start(self) -> None:
        """Start serving clients on the running event loop."""
        await self._server.start()

    async def wait(self) -> None:
        """Wait until the server has stopped. If it has failed, raise the error that caused the failure."""
        await self._server.wait()

    async def stop(self, grace_seconds: float) -> None:
        """Reject new calls, close streams and wait up to `grace_seconds` for in-flight calls."""
        await self._server.stop(grace_seconds)

    def reload_certificates(self) -> None:
        """Reload the certificate files. If `ServerCertificateUnusable` is raised, the previous certificates remain in use."""
        self._server.reload_certificates()

    def change_keys(self, sealing: Sealing) -> None:
        """Re-encrypt all values with `sealing`. See `StoreRunner.change_keys`."""
        self.runner.change_keys(sealing)

    def close(self) -> None:
        """Flush all submitted entries to disk, and release the data directory and the sockets."""
        self._addresses.close()
        self.runner.close()
        if self._closes is not None:
            self._closes()


def open_server(
    settings: ServerSettings,
    *,
    clock: Clock,
    randomness: Random,
    keys: StoreOptions | None = None,
) -> OpenedServer:
    """Open or create the data directory specified in `settings`. `keys` supplies the encryption keys if encryption at
    rest is enabled.

    May raise `ListeningFailed`, `ServerCertificateUnusable`, `SeveralMembersWanted` or any error raised by
    `open_runner`.
    """
    directory = settings.data_directory
    if settings.joins_existing and not file_status.exists(directory / MEMBER):
        raise errors.SeveralMembersWanted(
            f"`{directory}` does not contain any data, but --initial-cluster-state is `existing`",
            where="--initial-cluster-state",
            why="`existing` is for joining a running cluster, which `backstay serve` does not support",
            next_step="omit --initial-cluster-state to create a new database, or run etcd itself to join a cluster",
        )
    tokens = _tokens(settings, clock)
    addresses = Addresses(settings)
    try:
        disk = LocalStoreDisk(waits=settings.waits_for_disk)
        running = _running_options(settings, addresses)
        if keys is not None:
            running = replace(running, store=replace(running.store, sealing=keys.sealing, given_up=keys.given_up))
        runner = open_runner(
            directory,
            running,
            RunnerTools(clock, randomness, tokens, BcryptHashes(settings.bcrypt_cost), _compaction(settings, clock)),
            disk=disk,
        )
        assert runner.store is not None
        return OpenedServer(runner, settings, addresses, findings=runner.store.findings)
    except BaseException:
        addresses.close()
        raise


def open_view(
    settings: ServerSettings,
    read: Callable[[], tuple[StoreState, Path]],
    contents: Callable[[StoreState], Snapshot],
    *,
    clock: Clock,
    randomness: Random,
    require_unchanged: Callable[[], None],
    findings: Sequence[Finding] = (),
    closes: Callable[[], None] | None = None,
) -> OpenedServer:
    """Open a server that serves a backup read-only. It takes these callbacks:

    * `read` returns the loaded data and the path of its file.
    * `contents` builds the file for clients that request a snapshot.
    * `require_unchanged` raises `SourceChanged` if another process has modified the file, which stops the server.

    May raise `ListeningFailed`, `ServerCertificateUnusable` or any error raised by `read`.
    """
    addresses = Addresses(settings)
    try:
        state, file = read()
        runner = view_runner(
            state,
            file,
            _running_options(settings, addresses),
            RunnerTools(clock, randomness, _tokens(settings, clock), BcryptHashes(settings.bcrypt_cost)),
            contents=lambda: contents(state),
            require_unchanged=require_unchanged,
        )
        return OpenedServer(runner, settings, addresses, findings=findings, closes=closes)
    except BaseException:
        addresses.close()
        raise


def _running_options(settings: ServerSettings, addresses: Addresses) -> RunningOptions:
    founder = Founder(settings.name, settings.peer_urls, settings.cluster_token)
    return RunningOptions(
        store=StoreOptions(founder=founder),
        client_urls=_advertised(settings, addresses),
        engine=EngineOptions(
            *NO_IDENTITY,
            max_request_bytes=settings.calls.max_request_bytes,
            max_operations=settings.max_operations,
            quota_bytes=settings.quota_bytes,
            election_timeout=settings.election_timeout_seconds,
            progress_interval=settings.progress_interval_seconds,
        ),
        snapshot_count=settings.snapshot_count,
    )


def _advertised(settings: ServerSettings, addresses: Addresses) -> tuple[str, ...]:
    """Return the client URLs to advertise, replacing port 0 with the port that the operating system chose. The port is
    replaced only if it is unambiguous, that is, if exactly one listen URL has port 0.
    """
    chosen = {
        url.text: listener.port
        for url, listener in zip(settings.listen_client_urls, addresses.listeners, strict=False)
        if not url.path and not url.port
    }
    urls = []
    for text in settings.advertise_client_urls:
        base, colon, port = text.rpartition(":")
        is_open = colon and port == "0" and len(chosen) == 1
        urls.append(f"{base}:{next(iter(chosen.values()))}" if is_open else text)
    return tuple(urls)


def _compaction(settings: ServerSettings, clock: Clock) -> AutoCompaction | None:
    wanted = settings.auto_compaction
    if wanted is None:
        return None
    if wanted.mode is CompactionMode.REVISION:
        return RevisionCompaction(int(wanted.retention), clock.monotonic())
    return PeriodicCompaction(wanted.retention, clock.monotonic())


def _tokens(settings: ServerSettings, clock: Clock) -> TokenProvider:
    if settings.auth_token == "simple":
        return SimpleTokens(clock, SystemRandom(), ttl_seconds=settings.auth_token_seconds)
    options = settings.auth_token_options
    try:
        lifetime = {"ttl_seconds": duration(options["ttl"])} if "ttl" in options else {}
        return SignedTokens(
            clock,
            options["sign-method"],
            private_key=_key(options.get("priv-key")),
            public_key=_key(options.get("pub-key")),
            **lifetime,
        )
    except (ValueError, OSError) as problem:
        raise errors.SettingInvalid(
            "the setting `auth-token` is invalid", where="--auth-token", why=str(problem)
        ) from problem


def _key(path: str | None) -> bytes | None:
    if path is None:
        return None
    with Path(path).open("rb") as file:
        return file.read(_LARGEST_KEY_FILE)


def _protocols(serves: Serves) -> str:
    words = {Serves.GRPC: "grpc", Serves.HTTP: "http", Serves.METRICS: "metrics"}
    return "+".join(word for flag, word in words.items() if flag in serves)
