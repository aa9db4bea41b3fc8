"""Opens a server from its settings. This module connects all parts of `server`.

    settings -> open sockets, read certificates -> open store and engine -> handler -> frontend and HTTP

The sockets come first, so that no store is created for a server that cannot listen. Call everything on the event loop's thread,
which is also the store's thread. `open_server` may be called before the loop runs.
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
    """An open store with open sockets. It serves clients from `start` to `stop`. Call `close` at the end."""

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
        """The problems that were found and repaired when the store was opened."""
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
        """Cluster and member id, as etcd prints them."""
        cluster, member, _ = self.runner.identity
        return {"cluster-id": hex_id(cluster), "member-id": hex_id(member)}

    @property
    def ports(self) -> tuple[int, ...]:
        """The ports in use, beginning with the ports of the client URLs; 0 for a unix socket."""
        return tuple(listener.port for listener in self._addresses.listeners)

    @property
    def traffic(self) -> tuple[tuple[str, str, bool], ...]:
        """For each address: the protocols (`grpc+http`), the address, and whether it uses TLS."""
        return tuple(
            (_protocols(listener.serves), listener.unix_path or listener.where, listener.tls is not None)
            for listener in self._addresses.listeners
        )

    @property
    def transport(self) -> ChosenTransport:
        """The transport, and the reason if it is not the native transport."""
        return self._server.transport

    async def start(self) -> None:
        """Start to serve clients, on the running event loop."""
        await self._server.start()

    async def wait(self) -> None:
        """Wait until the server is stopped. Raises `JournalStopped` or `StoreDefect` if the store has failed."""
        await self._server.wait()

    async def stop(self, grace_seconds: float) -> None:
        """Refuse new calls, end the streams, and wait up to `grace_seconds` for running calls."""
        await self._server.stop(grace_seconds)

    def reload_certificates(self) -> None:
        """Read the certificate files now. If this raises `ServerCertificateUnusable`, the old certificates stay in use."""
        self._server.reload_certificates()

    def change_keys(self, sealing: Sealing) -> None:
        """See `StoreRunner.change_keys`."""
        self.runner.change_keys(sealing)

    def close(self) -> None:
        """Write all submitted entries to disk, and release the directory and the sockets."""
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
    """Open the store in the data directory of `settings`, or create a store there. `keys` are the keys of an encrypted store.

    Raises `ListeningFailed`, `ServerCertificateUnusable`, `SeveralMembersWanted`, and the errors of `open_runner`.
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
    """Serve a backup read-only: `read` returns its state and its file.

    `contents` makes the file for clients that request a snapshot. `require_unchanged` raises `SourceChanged` if another process
    has changed the file. This error stops the server.

    Raises `ListeningFailed`, `ServerCertificateUnusable`, and the errors of `read`.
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
    """The client URLs to advertise. A port 0 is replaced by the port that the system has chosen."""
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
