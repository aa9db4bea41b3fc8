"""Assemble servers for an embedded database or a backup, and create their self-signed certificates. Only the CLI uses
this module.
"""

import os
import tempfile
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from random import SystemRandom

from backstay import errors
from backstay.durable import LocalDisk, scratch_directory, translated, write_durable
from backstay.formats.data_directory import DATABASE, MEMBER, SNAP
from backstay.runtime import file_status
from backstay.runtime.clock import Clock, SystemClock
from backstay.server import startup
from backstay.server.handler.host_interface import Snapshot
from backstay.server.settings import ServerSettings, Url
from backstay.server.startup import OpenedServer
from backstay.store.durable import StoreOptions
from backstay.store.durable.open import check_keys
from backstay.store.state import StoreState
from backstay.text.values import Revision
lazy from backstay.backups.restore.temporary_snapshot import open_private
lazy from backstay.cluster.certificates import generate
lazy from backstay.cluster.certificates.layout import LOOPBACK_HOSTS, SERVER
lazy from backstay.repository.points.reader import PointReader
lazy from backstay.snapshot.opened import OpenedStore, Unpacking, open_store
lazy from backstay.snapshot.read_only_state import view_file, view_state
lazy from backstay.telemetry import Progress

_DIRECTORY_MODE, _KEY_MODE = 0o700, 0o600
_YEAR = 365


def open_server(
    settings: ServerSettings,
    *,
    clock: Clock | None = None,
    keys: StoreOptions | None = None,
) -> OpenedServer:
    """Open or create the database in the configured data directory and return its server. `keys` contains the keys for
    an encrypted database.

    Raises the same errors as `server.startup.open_server`.
    """
    clock = clock or SystemClock()
    settings = _with_certificate(settings, settings.data_directory / "fixtures" / "client", clock)
    return startup.open_server(settings, clock=clock, randomness=SystemRandom(), keys=keys)


def open_backup(
    settings: ServerSettings,
    source: Path,
    at_revision: int | None,
    *,
    unpacking: Unpacking | None = None,
    keys: StoreOptions | None = None,
) -> OpenedServer:
    """Serve a snapshot file or data directory read-only at `at_revision`, or at the latest revision if it is None.

    `keys` contains the keys for an encrypted database. A plain database file is not copied until a client requests a
    snapshot.

    Raises `ListeningFailed`, `ServerCertificateUnusable`, or an error from `open_store` or `view_state`.
    """
    _refuse_joining(settings)
    store = open_store(source, refuse_in_use=False, unpacking=unpacking)
    file = store.path / MEMBER / SNAP / DATABASE if file_status.is_dir(store.path) else store.place
    return _serve_store(settings, store, file, at_revision, keys)


def open_point_server(
    settings: ServerSettings,
    point: PointReader,
    at_revision: int | None,
    *,
    scratch: Path,
    progress: Progress,
    keys: StoreOptions | None = None,
) -> OpenedServer:
    """Serve a backup from a repository read-only at `at_revision`, or at the latest revision if it is None.

    The backup is first rebuilt and verified in an anonymous file in `scratch`, after which the repository is no longer
    needed. Raises the same errors as `open_backup` and `open_private`.
    """
    _refuse_joining(settings)
    # Revisions after the backup come from the change archive.
    later = at_revision if point.newest_revision > point.facts.revision else None
    store = open_private(point, scratch, entropy=os.urandom, progress=progress, revision=later).store
    return _serve_store(settings, store, store.path, at_revision, keys)


def _refuse_joining(settings: ServerSettings) -> None:
    if settings.joins_existing:
        raise errors.SeveralMembersWanted(
            "`serve --from` always runs as a single member, so it cannot join an existing cluster",
            where="--initial-cluster-state",
            next_step="remove `initial-cluster-state` from the flags, environment variables or configuration file",
        )


def _serve_store(
    settings: ServerSettings, store: OpenedStore, file: Path, at_revision: int | None, keys: StoreOptions | None
) -> OpenedServer:
    """Return a read-only server for `store`. Closing the server also closes `store`."""
    clock, options = SystemClock(), keys or StoreOptions()
    held = ExitStack()
    held.callback(store.close)

    def read() -> tuple[StoreState, Path]:
        state = view_state(store, Revision(at_revision) if at_revision is not None else None)
        # Clear the original cluster's alarms so that they do not block reads.
        state.alarms = set()
        check_keys(store.path, state, options.sealing, options.given_up)
        state.sealing = options.sealing
        return state, file

    try:
        if _makes_certificate(settings):
            directory = held.enter_context(scratch_directory(Path(tempfile.gettempdir())))
            settings = _with_certificate(settings, directory, clock)
        return startup.open_view(
            settings,
            read,
            lambda state: Snapshot(*view_file(store, state)),
            clock=clock,
            randomness=SystemRandom(),
            require_unchanged=store.require_unchanged,
            findings=store.findings,
            closes=held.close,
        )
    except BaseException:
        held.close()
        raise


def _makes_certificate(settings: ServerSettings) -> bool:
    wanted = settings.tls.make_certificate and settings.tls.certificate is None
    return wanted and any(url.secure for url in _urls(settings))


def _urls(settings: ServerSettings) -> tuple[Url, ...]:
    return (*settings.listen_client_urls, *settings.listen_client_http_urls, *settings.listen_metrics_urls)


def _with_certificate(settings: ServerSettings, directory: Path, clock: Clock) -> ServerSettings:
    """Return `settings` with a self-signed certificate in `directory` if `--auto-tls` is set and a TLS listener does
    not have a certificate.

    An existing self-signed certificate is reused. The file names are the same as etcd's.
    """
    if not _makes_certificate(settings):
        return settings
    certificate, key_file = directory / "cert.pem", directory / "key.pem"
    if not (file_status.exists(certificate) and file_status.exists(key_file)):
        with translated(directory):
            for ancestor in (directory.parent.parent, directory.parent, directory):
                ancestor.mkdir(exist_ok=True, mode=_DIRECTORY_MODE)
        hosts = tuple(dict.fromkeys([*(url.host for url in _urls(settings) if url.host), *LOOPBACK_HOSTS]))
        now = clock.now().replace(microsecond=0)
        validity = generate.Validity(
            now - generate.BACKDATED, now + timedelta(days=_YEAR * settings.tls.validity_years)
        )
        key = generate.new_key(generate.Algorithm.ECDSA_P256)
        made = generate.issue(SERVER, key, hosts, validity, None, os.urandom)
        for path, content in ((key_file, generate.key_pem(key)), (certificate, generate.certificate_pem(made))):
            # If an earlier start was interrupted, the key or the certificate may already exist without the other.
            path.unlink(missing_ok=True)
            write_durable(LocalDisk(), path, content, mode=_KEY_MODE)
    return replace(settings, tls=replace(settings.tls, certificate=certificate, key=key_file))
