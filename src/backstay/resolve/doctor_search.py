"""Where `doctor` looks: at the given files, or at the etcd of this host and the backups that backstay.toml names for it."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from backstay import errors
from backstay.doctor.probes.gather import Search
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host import Host
from backstay.host.discovery import discover
from backstay.resolve.clusters import reach
from backstay.resolve.configured_backups import ConfiguredBackups, find_configured_backups
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.login import with_configured_login


def search_for(
    connection: ConnectionSettings,
    data_dir: Path | None,
    snapshot: Path | None,
    backups: tuple[Path, ...],
    host: Host,
    environment: Mapping[str, str],
) -> Search:
    """Where to search; `looked_at` explains the choice."""
    if data_dir is not None and snapshot is not None:
        raise errors.USAGE.error(
            "--data-dir and --snapshot cannot be used together", next_step="run the command once for each of them"
        )
    for path in (data_dir, snapshot):
        if path is not None and not path.exists():
            raise errors.SOURCE_NOT_FOUND.error(f"`{path}` does not exist", where=str(path))
    if data_dir is not None and data_dir.name == "member" and not (data_dir / "member").exists():
        data_dir = data_dir.parent
    if data_dir is not None or snapshot is not None:
        beside = (
            find_configured_backups((), environment, Path(), host.silent_mounts())
            if data_dir is not None
            else ConfiguredBackups()
        )
        return Search(data_dir=data_dir, snapshot=snapshot, repositories=beside.repositories)
    discovery = discover(host.root)
    own_urls = discovery.chosen.client_urls if discovery.chosen is not None and not connection.names_etcd else ()
    connection = with_configured_login(connection, own_urls, environment)
    options: ConnectionOptions | None = None
    notes: tuple[str, ...] = discovery.reasons
    try:
        reached = reach(connection, root=host.root)
        options, notes = reached.options, reached.reasons
    except errors.Usage:
        raise
    except errors.NoEtcdFound:
        pass
    except errors.BackstayError as problem:
        notes = (*notes, f"the members were not asked: {problem}")
    places = ConfiguredBackups()
    if discovery.chosen is not None:
        places = find_configured_backups(discovery.chosen.client_urls, environment, Path(), host.silent_mounts())
    if places.repositories:
        notes = (
            *notes,
            f"according to backstay.toml, the backups are in {', '.join(places.repositories)}; `backstay status` checks them",
        )
    return Search(
        discovery,
        options=options,
        looked_at=notes,
        backup_directories=tuple(places.folders),
        named_backups=backups,
        repositories=places.repositories,
        remembered=places.remembered,
    )
