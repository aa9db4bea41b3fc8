"""Link the backups of a cluster that was renamed in backstay.toml to the backups under its former name.

Each name has its own lineages and backup objectives. Without this step, the former name would be reported as overdue
forever, and data lost at the time of the rename would go unnoticed.
"""

import contextlib

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.settings import BackupSettings
from backstay.history.breaks import find_break
from backstay.history.retained import uncompared_points
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.record.entries import RETIRED, Kind, retirement
from backstay.repository.record.events import record
from backstay.repository.record.segments import read_record
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.break_holds import open_breaks, put_break_hold


def retire_former_names(repository: Repository, state: WriterState, settings: BackupSettings, entropy: Entropy) -> None:
    """Retire the former names of a renamed cluster. The new backup is compared with the last backup under each former
    name to check for data loss.

    A name is not retired if it is still in use, or if its last backup is already on hold because of a possible data
    loss (history break). Errors are ignored because the next backup tries again.
    """
    if settings.configured is None:
        return
    cluster = settings.cluster
    for last in state.last_backups(cluster).under_former_names(settings.configured):
        with contextlib.suppress(errors.BackstayError):
            catalogue, key = read_catalogue(repository), state.signing_key()
            point = next((point for point in catalogue.points if point.id == last.id), None)
            if any(last.id in hold.points for hold in open_breaks(repository, last.cluster)):
                continue
            is_alias = _has_come_back(repository, cluster, last.cluster) or _has_come_back(
                repository, last.cluster, cluster
            )
            if point is not None and last.id in uncompared_points(repository, catalogue):
                new = state.last_backups(cluster).read()[-1]
                if not is_alias and not record(repository, last.cluster, [retirement(new.time, cluster)], key):
                    continue
                if broken := find_break(new.fingerprint(), last.fingerprint(), last.id, settings.max_key_loss):
                    put_break_hold(repository, [point], broken.kind, key, now=new.time, entropy=entropy)
                    continue
                put_release(repository, Release(new.time, (last.id,), compared_with=new.id), key, entropy)
            if not is_alias and not open_breaks(repository, last.cluster):
                state.last_backups(last.cluster).clear()


def _has_come_back(repository: Repository, cluster: str, new_name: str) -> bool:
    """Check whether the name `cluster` is still in use, that is, whether a backup was taken under it after it was
    recorded as renamed to `new_name`.

    If so, two configuration files may be backing up the same etcd under different names, and neither name should be
    treated as the former name of the other.
    """
    entries = read_record(repository, cluster).entries
    ends = [entry.time for entry in entries if (entry.result, entry.subject) == (RETIRED, new_name)]
    return bool(ends) and any(entry.kind is Kind.BACKUP and entry.time > ends[0] for entry in entries)
