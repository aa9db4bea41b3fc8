"""Collects the status of the clusters in a plain-file destination, without checking them against configured objectives."""

from dataclasses import replace

from backstay.backups.agent.plain_state import plain_state
from backstay.backups.agent.status import ClusterStatus, judge
from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.origin import Origin
from backstay.backups.plain.store import plain_breaks
from backstay.config.model import Form
from backstay.durable import LocalDisk
from backstay.history.last_backups import LastBackups
from backstay.jobs.status.repository import unconfigured_copy
from backstay.resolve.repositories import Access, opened_store
from backstay.resolve.retention_policy import max_key_loss_of, with_entry_of
from backstay.runtime.clock import SystemClock


def read_plain_status(location: str, cluster: str, access: Access) -> list[ClusterStatus]:
    """Return the status of `cluster`, or of every cluster with backups at `location`. Storage errors are propagated.

    `snapshot rotate` does not record cluster names, so its clusters are identified by ID.
    """
    now, found = SystemClock().now(), []
    configured = with_entry_of(location, access, Form.PLAIN)
    with opened_store(location, access, None, read_only=True) as store:
        destination = Destination(store)
        holdings = examine(destination)
        recorded = (backup.origin for backup in holdings.backups)
        origins = {
            one.name or one.cluster: Origin(name=one.name) if one.name else Origin(one.cluster) for one in recorded
        }
        for name in sorted(name for name in origins if name and cluster in ("", name)):
            host = LastBackups(access.state_directory, name, store.location, LocalDisk())
            state = plain_state(
                holdings,
                location,
                origins[name],
                now,
                breaks=plain_breaks(destination, location, origins[name], host),
                remembered=host.read(),
                max_key_loss=max_key_loss_of(configured, name),
            )
            found.append(judge(name, None, [replace(unconfigured_copy(location, state), form="plain")], now))
    return found
