"""Gathers the facts about the host, the files of the installation, the members and the backups.

Called by the command line with a `Search`. Every step has a short deadline, and its failure becomes part of the facts. Changes
nothing.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from backstay.cluster.certificates import inspect as certificate_files
from backstay.cluster.certificates.inspect import CertificateFile, CertificatePaths
from backstay.doctor import (
    emptied_disk,
    host_search,
    large_keys,
    live_members,
    restorable_files,
    second_etcd,
    start,
    store_files,
    sync_probe,
)
from backstay.doctor.api_server import look_at_api_server
from backstay.doctor.checks.addresses import ports_of
from backstay.doctor.commands import PROGRAMS
from backstay.doctor.facts import (
    ApiServerFacts,
    BackupFacts,
    Facts,
    LargeKey,
    LiveFacts,
    OtherMember,
    PathFact,
    StoredFacts,
)
from backstay.doctor.other_members import look_at_others
from backstay.doctor.start_facts import StartFacts
from backstay.errors.findings import Severity, worst
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.formats.wal import Metadata
from backstay.host import Host, UnitState
from backstay.host.control_plane import KUBELET, is_locked
from backstay.host.discovery import EtcdHost, Installation, InstallationKind
from backstay.host.service_commands import manager_of
from backstay.host.silent_mounts import Mount
from backstay.recover.bootstrap.survivors import NO_LOG, Survivor, end_of_log, look
from backstay.restore import backup_files
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import Unpacking
from backstay.store.quota import quota_in
from backstay.telemetry import Progress, SilentProgress

if TYPE_CHECKING:
    from backstay.repository.points.writer_state import RememberedPoint

CLIENT_PORT = 2379
WITH_MEMBERS = (
    InstallationKind.STATIC_POD,
    InstallationKind.SYSTEMD,
    InstallationKind.CONTAINER,
    InstallationKind.OPENSHIFT,
    InstallationKind.K3S,
    InstallationKind.RKE2,
)
"""In these installations, the credentials of one host are valid for the members on all hosts."""
DIRECTORY_MODE = 0o700
PRIVATE_FILE_MODE = 0o600
_PROGRAM_DIRECTORIES = ("/usr/local/bin", "/usr/bin", "/bin", "/usr/local/sbin", "/usr/sbin", "/sbin", "/opt/bin")


@dataclass(frozen=True, slots=True)
class Search:
    """What to examine.

    If `data_dir` or `snapshot` is set, only these files are examined, and not this host's etcd. `options` is for connecting to
    the members; None without an endpoint or readable credentials. `backup_directories` are searched in addition to the usual
    ones. `probe` allows writing a small file beside the data.
    """

    discovery: EtcdHost | None = None
    data_dir: Path | None = None
    snapshot: Path | None = None
    options: ConnectionOptions | None = None
    backup_directories: tuple[Path, ...] = ()
    repositories: tuple[str, ...] = ()
    """The repositories in backstay.toml with backups of this etcd, in the same form as in `Facts`."""
    remembered: RememberedPoint | None = None
    """The backup with the highest revision that this host has made, according to its own records."""
    probe: bool = False
    unpacking: Unpacking | None = None
    """How to open a packed `snapshot`."""
    upgrade_to: str = ""
    """The release of --before-upgrade."""
    seen: tuple[Survivor, ...] = ()
    """The lines that `recover --look` printed on other hosts."""
    silent_mounts: tuple[Mount, ...] = ()
    """No backups and no other data are searched for on these file systems."""

    @property
    def is_of_files_only(self) -> bool:
        """Whether only a directory or a snapshot is examined, and not a host."""
        return self.data_dir is not None or self.snapshot is not None


def gather(search: Search, host: Host, clock: Clock, progress: Progress | None = None) -> Facts:
    """Gather all facts for `search`."""
    progress = progress or SilentProgress()
    if search.is_of_files_only:
        return _of_files(search, host, clock, progress)
    discovery = search.discovery
    if discovery is not None and search.seen:  # `recover --stand-by` may have moved the manifests of this host
        discovery = host_search.as_it_ran(discovery, host, clock)
    if discovery is not None and discovery.chosen is None and discovery.server is None and search.options is None:
        discovery = host_search.with_process(discovery, host)
        if discovery.chosen is not None:
            own = ConnectionOptions.of(discovery.chosen.client_urls[:1], discovery.chosen.credentials)
            search = replace(search, options=own)
    installation = discovery.chosen if discovery is not None else None
    data_dir = installation.data_dir if installation is not None else None
    progress.begin("asking the members", None)
    listeners = host.listeners()
    strangers = second_etcd.strangers(host, installation, host.processes())
    is_hidden = search.options is not None and second_etcd.answers_instead(
        search.options, installation, listeners, strangers
    )
    answers = live_members.ask(search.options, clock) if search.options is not None and not is_hidden else None
    stored, way_back = None, None
    if installation is not None and data_dir is not None and not (answers is not None and answers.serves):
        progress.begin("reading the database", None)
        if not _is_closed(data_dir):
            stored = store_files.of_directory(data_dir, installation.wal_dir)
        if stored is not None and stored.is_damaged:
            way_back = restorable_files.of_member(data_dir, installation.wal_dir, progress)
            if is_locked(data_dir / "member" / "snap" / "db"):
                way_back = restorable_files.of_silent_member(data_dir, stored) or way_back
    api_server = look_at_api_server(host, discovery)
    others: tuple[OtherMember, ...] = ()
    has_members = installation is not None and (installation.kind in WITH_MEMBERS or bool(installation.process))
    if installation is not None and data_dir is not None and has_members:
        progress.begin("asking the members on other hosts", None)
        servers = api_server.etcd_servers if api_server is not None else ()
        others = look_at_others(installation, data_dir, servers, host, clock)
    serves = answers is not None and answers.serves
    is_open = installation is not None and data_dir is not None and not _is_closed(data_dir)
    ports = sorted({_client_port(installation), *(() if serves else ports_of(installation))})
    store_dir = data_dir or _database_directory(discovery)
    progress.begin("looking at the host", None)
    processes = (
        host.processes()
    )  # after the other steps, so that an etcd that starts and fails repeatedly is recognised
    backups = backup_files.look(host, search.backup_directories, data_dir, search.silent_mounts)
    return Facts(
        now=clock.now(),
        root=host.root,
        discovery=discovery,
        installation=installation,
        data_dir=store_dir,
        data_disk=host.disk(store_dir) if store_dir is not None else None,
        wal_disk=host.disk(installation.paths["wal-dir"]) if installation and "wal-dir" in installation.paths else None,
        quota_bytes=quota_in(installation.flags) if installation is not None else None,
        listeners=host.listeners(),
        processes=processes,
        strangers=second_etcd.strangers(host, installation, processes),
        connections=tuple(connection for port in ports for connection in host.connections(port)),
        clock=host.clock(),
        paths=tuple(_modes(installation, data_dir)),
        certificates=_certificates(installation, api_server, discovery, serves=serves),
        stored=stored,
        live=answers,
        backups=backups,
        repositories=search.repositories,
        api_server=api_server,
        large_keys=_large_keys(stored, backups),
        sync_seconds=sync_probe.measure(data_dir) if search.probe and data_dir is not None else (),
        own_way_back=way_back,
        unreadable=tuple(_unreadable(discovery, data_dir)),
        other_stores=host_search.other_stores(
            host, data_dir, discovery.server if discovery is not None else None, search.silent_mounts
        )
        if data_dir is not None or _is_without_etcd(discovery, host)
        else (),
        moved_manifest=host_search.moved_manifest(host, discovery) if discovery is not None else None,
        unfinished_recovery=host_search.unfinished_recovery(host, clock),
        units=_units(host, discovery),
        masked_unit=host_search.masked_unit(host),
        services=manager_of(host.root),
        missing_programs=_missing_programs(host),
        others=others,
        member_id=_member_id(installation) if others and stored is not None else 0,
        survivors=_survivors(search, installation, progress),
        cluster_id=_cluster_id(installation, answers)
        if any(file.cluster for backup in backups for file in backup.files)
        else 0,
        server_log=host.journal(discovery.server.unit) if discovery and discovery.server and not serves else (),
        earlier=emptied_disk.earlier_history(answers, api_server, backups, search.remembered),
        start=start.look(
            host,
            installation,
            data_dir,
            serves=serves,
            is_split=answers is not None and answers.is_split,
            upgrade_to=search.upgrade_to,
        )
        if installation is not None and data_dir is not None and is_open
        else StartFacts(addresses=host.addresses()),
    )


def _is_without_etcd(discovery: EtcdHost | None, host: Host) -> bool:
    """Whether nothing on this host starts an etcd, although etcd's clients look for it here, or nobody knows where they look."""
    chosen = discovery.chosen if discovery is not None else None
    here = {*host.addresses(), "127.0.0.1", "localhost"}
    return chosen is None or any(Endpoint.parse(url).host in here for url in chosen.client_urls)


def _member_id(installation: Installation | None) -> int:
    return _log_owner(installation).node_id


def _cluster_id(installation: Installation | None, answers: LiveFacts | None) -> int:
    found = [
        health.status.header.cluster_id for health in (answers.healths if answers else ()) if health.status is not None
    ]
    return found[0] if found else _log_owner(installation).cluster_id


def _log_owner(installation: Installation | None) -> Metadata:
    if installation is None or installation.data_dir is None:
        return NO_LOG.owner
    return end_of_log(installation.wal_dir or installation.data_dir / "member" / "wal").owner


def _survivors(search: Search, installation: Installation | None, progress: Progress) -> tuple[Survivor, ...]:
    """This host's member, and the members in the lines from other hosts (--seen). Empty without such lines."""
    if not search.seen or installation is None or installation.data_dir is None:
        return ()
    data_paths = _DataPaths(installation.name, installation.data_dir, installation.wal_dir)
    others = [survivor for survivor in search.seen if survivor.name != installation.name]
    return (look(data_paths, stands_by=False, progress=progress), *others)


@dataclass(frozen=True, slots=True)
class _DataPaths:
    cluster_name: str
    data_directory: Path
    log_directory: Path | None


def _unreadable(discovery: EtcdHost | None, data_dir: Path | None) -> Iterator[Path]:
    """Files and directories that exist and that this user may not open."""
    if discovery is not None:
        yield from (path for finding in discovery.findings if _is_closed(path := Path(finding.subject)))
    if data_dir is not None and _is_closed(data_dir):
        yield data_dir


def _is_closed(path: Path) -> bool:
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK))
    except PermissionError:
        return True
    except OSError:
        return False
    return False


def _database_directory(discovery: EtcdHost | None) -> Path | None:
    """Where a k3s without etcd keeps its objects."""
    server = discovery.server if discovery is not None else None
    return server.database.parent if server is not None and server.database is not None else None


def _units(host: Host, discovery: EtcdHost | None) -> dict[str, UnitState]:
    if host.units is None or discovery is None:
        return {}
    names = {installation.unit for installation in discovery.found if installation.unit}
    if any(installation.manifest is not None for installation in discovery.found):
        names.add(KUBELET)
    if discovery.server is not None:
        names.add(discovery.server.unit)
    return {name: host.units.state(name) for name in sorted(names)}


def _missing_programs(host: Host) -> frozenset[str]:
    directories = [host.path(directory) for directory in _PROGRAM_DIRECTORIES]
    return frozenset(name for name in PROGRAMS if not any((directory / name).exists() for directory in directories))


def _of_files(search: Search, host: Host, clock: Clock, progress: Progress) -> Facts:
    progress.begin("reading the database", None)
    if search.snapshot is not None:
        snapshot = store_files.of_snapshot(search.snapshot, search.unpacking)
        return Facts(now=clock.now(), stored=snapshot, large_keys=_large_keys(snapshot, ()))
    assert search.data_dir is not None
    log_dir = search.unpacking.log_of(search.data_dir) if search.unpacking is not None else None
    stored = store_files.of_directory(search.data_dir, log_dir)
    return Facts(
        now=clock.now(),
        own_way_back=restorable_files.of_member(search.data_dir, log_dir, progress) if stored.is_damaged else None,
        data_dir=search.data_dir,
        repositories=search.repositories,
        data_disk=host.disk(search.data_dir),
        paths=tuple(_modes(None, search.data_dir)),
        stored=stored,
        large_keys=_large_keys(stored, ()),
        sync_seconds=sync_probe.measure(search.data_dir) if search.probe else (),
    )


def _large_keys(stored: StoredFacts | None, backups: tuple[BackupFacts, ...]) -> tuple[LargeKey, ...]:
    """The largest values in the member's store, or in the newest valid backup if the store was not read.

    Empty if the store is damaged. Only backups with the suffix `.db` count, because others may be packed or encrypted.
    """
    if stored is not None:
        is_sound = stored.inspection is not None and worst(stored.findings) is not Severity.ERROR
        return large_keys.find(stored.path) if is_sound else ()
    whole = [file for found in backups for file in found.files if not file.problem and file.path.suffix == ".db"]
    newest = max(whole, key=lambda file: file.modified, default=None)
    return large_keys.find(newest.path) if newest is not None else ()


def _client_port(installation: Installation | None) -> int:
    if installation is None:
        return CLIENT_PORT
    return Endpoint.parse(installation.endpoint).port


def _modes(installation: Installation | None, data_dir: Path | None) -> Iterator[PathFact]:
    """Modes and owners of the data and the keys, which should be private."""
    wanted: list[tuple[Path, str, int]] = []
    if data_dir is not None and not start.holds_system(data_dir):
        member = data_dir / "member"
        wanted += [
            (directory, "directory", DIRECTORY_MODE)
            for directory in (data_dir, member, member / "snap", member / "wal")
        ]
        wanted.append((member / "snap" / "db", "database", PRIVATE_FILE_MODE))
    if installation is not None:
        keys = {installation.paths[name] for name in ("key-file", "peer-key-file") if name in installation.paths}
        if installation.credentials.key:
            keys.add(Path(installation.credentials.key))
        wanted += [(key, "private key", PRIVATE_FILE_MODE) for key in sorted(keys)]
    for path, what, mode in wanted:
        with contextlib.suppress(OSError):
            status = os.stat(path)
            yield PathFact(path, what, stat.S_IMODE(status.st_mode), status.st_uid, mode)


def _certificates(
    installation: Installation | None, api_server: ApiServerFacts | None, discovery: EtcdHost | None, *, serves: bool
) -> tuple[CertificateFile, ...]:
    """The certificates of etcd and its clients, and the serving certificate of the API server."""
    certificate_paths = (
        list(_certificate_paths(installation, api_server, serves=serves)) if installation is not None else []
    )
    shown: Path | None = None
    if api_server is not None:
        shown = api_server.paths.get("tls-cert-file")
    elif discovery is not None and discovery.server is not None:
        shown = discovery.server.directory / "tls" / "serving-kube-apiserver.crt"
    if shown is not None and shown.exists():
        certificate_paths.append(CertificatePaths("certificate of the API server", shown))
    return tuple(certificate_files.read(paths) for paths in _once_each(certificate_paths))


def _certificate_paths(
    installation: Installation, api_server: ApiServerFacts | None, *, serves: bool
) -> list[CertificatePaths]:
    hosts = frozenset(Endpoint.parse(url).host for url in installation.client_urls)
    advertised = installation.flags.get("initial-advertise-peer-urls", "").split(",")
    has_peers = installation.member_count > 1 and not serves
    peer_hosts = frozenset(Endpoint.parse(url.strip()).host for url in advertised if url.strip() and has_peers)
    certificate_paths = certificate_files.paths_from_flags(installation.paths, hosts, peer_hosts)
    authority = Path(installation.credentials.cacert) if installation.credentials.cacert else None
    if installation.credentials.cert:
        certificate_paths.append(
            CertificatePaths(
                "client certificate of this tool",
                Path(installation.credentials.cert),
                Path(installation.credentials.key),
                authority,
            )
        )
    if api_server is not None and "etcd-certfile" in api_server.paths:
        certificate_paths.append(
            CertificatePaths(
                "client certificate of the API server",
                api_server.paths["etcd-certfile"],
                api_server.paths.get("etcd-keyfile"),
                installation.paths.get("trusted-ca-file", authority),
            )
        )
    return certificate_paths


def _once_each(certificate_paths: Sequence[CertificatePaths]) -> list[CertificatePaths]:
    """Remove duplicates. If this tool uses the server's certificate as its client certificate, only the server's entry stays."""
    return list({paths.certificate: paths for paths in reversed(certificate_paths)}.values())[::-1]
