"""Probes that read backups to find the largest keys and to detect whether the running etcd has lost data.

Backups taken by this host are compared with etcd using their recorded revisions and hashes. Any other snapshot file on
the host could belong to a different cluster, so it is evidence of data loss only in these cases:

* The file contains this host's CA certificate.
* etcd is empty, and the file's metadata identifies this cluster.
* etcd is empty, there is no CA certificate to compare with, and the file lists one of this cluster's members.
"""

import contextlib
import heapq
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from backstay.backups.folder.scan import has_snapshots
from backstay.backups.folder.survey import Survey, survey, with_hashes_compared
from backstay.backups.restore.backup_files import BackupFacts, BackupFile
from backstay.doctor.facts import EarlierHistory, Facts, LargeKey, StoredFacts
from backstay.doctor.live_facts import Answer
from backstay.doctor.probes import store
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.history.breaks import find_break
from backstay.history.fingerprint import Fingerprint, KeyTable, fingerprint_of, recoveries_of
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup
from backstay.history.relation import may_continue
from backstay.host.discovery import Installation
from backstay.host.silent_mounts import is_below
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.sources.authority import AUTHORITY_FLAG, PUBLISHED
from backstay.snapshot.opened import Unpacking, open_file
from backstay.sources import Selection, key_text
from backstay.sources.live import LiveSource
from backstay.sources.open import open_direct
from backstay.telemetry import SilentProgress
from backstay.text.values import Revision
from backstay.verdict.state import FIRST_REVISION

LISTED_KEYS = 5
COMPARED_FILES = 5
LARGE_BYTES = 512 << 10


def verify_named(facts: Facts, unpacking: Unpacking | None) -> tuple[tuple[Path, Survey], ...]:
    """Verify the snapshots in the `--backups` directories. Other directories receive only the quick check in `backup_files`."""
    folders = (path for path in facts.named_backups if not is_below(path, facts.silent_mounts) and has_snapshots(path))
    silent = replace(unpacking or Unpacking(), progress=SilentProgress())
    return tuple((folder, with_hashes_compared(survey([folder], silent, facts.now))) for folder in folders)


def large_keys(stored: StoredFacts | None, backups: Iterable[BackupFacts]) -> tuple[LargeKey, ...]:
    """Return the keys with the largest values, ignoring values smaller than `LARGE_BYTES`.

    The keys come from the member's database if it was examined, or otherwise from the latest plain snapshot file. A
    running member is not queried because that would slow it down.
    """
    plain = [file for found in backups for file in found.files if not file.problem and file.path.suffix == ".db"]
    if stored is not None and stored.revision:
        path = stored.path
    elif stored is None and plain:
        path = max(plain, key=lambda file: file.modified).path
    else:
        return ()
    # Corrupt files are reported by other checks.
    with contextlib.suppress(BackstayError), open_direct(str(path)) as source:
        largest = heapq.nlargest(LISTED_KEYS, source.keys(Selection()), key=lambda entry: entry.size or 0)
        return tuple(LargeKey(key_text(e.key), e.size, path) for e in largest if e.size and e.size >= LARGE_BYTES)
    return ()


def earlier_history(
    facts: Facts,
    max_key_loss: float = MAX_KEY_LOSS,
    read_released: Callable[[], Collection[str]] = tuple,
    counts_since: Callable[[datetime], Iterable[KeyCount]] = lambda _: (),
) -> EarlierHistory | None:
    """Check whether the running etcd has lost data since it was backed up, and return the last backup from before the
    loss.

    Return None if no loss is detected, if an operator has acknowledged the loss, or if etcd is not serving requests.

    Two callbacks provide information from the other hosts. `read_released` returns the names of the backups for which a
    loss has been acknowledged, and `counts_since` yields the recorded key counts.
    """
    own = facts.own_answer
    files = [file for file in facts.own_backups if not file.problem and (file.revision or 0) > FIRST_REVISION]
    if own is None or not own.serves or not (facts.last_backups or files):
        return None
    running = _running_state(facts, own)
    # This detects only data loss since the last backup. The next backup detects the loss too and puts a hold on the old
    # backup to prevent its deletion. From then on, the loss is reported through that hold.
    if facts.last_backups:
        latest = _not_continued(facts.last_backups)
        newest = max(latest, key=lambda backup: backup.time)
        breaks = {
            last: find_break(running, saved, last.id, max_key_loss, counts_since(last.time))
            for last, saved in latest.items()
        }
        # Telling an intentional restore from data loss requires the backup's ID, which backstay 0.3.0 did not record.
        # If the newest backup has no ID, do not report a restored etcd as having lost data.
        if not all(breaks.values()) or (own.is_restored and not newest.id) or newest.name in read_released():
            return None
        broken = breaks[newest]
        assert broken is not None
        source = f"{newest.name} in {newest.location}"
        return EarlierHistory(
            newest.state.revision, source, str(broken), newest.address if broken.kind.is_suspicion else ""
        )
    is_empty = running.is_empty or running.revision <= FIRST_REVISION
    if own.is_restored and not is_empty:
        return None  # An operator restored this data intentionally.
    authorities = _authorities(facts)
    for file in heapq.nlargest(COMPARED_FILES, files, key=lambda file: file.revision or 0):
        saved = _state_in(file) if is_empty else Fingerprint(revision=file.revision or 0)
        broken = find_break(replace(running, recoveries=()), saved, "", max_key_loss)
        if broken is None:
            continue
        is_listed = is_empty and (bool(file.cluster) or (not authorities and _lists_one_of(file.path, own)))
        if is_listed or _names_one_of(file.path, authorities):
            return EarlierHistory(saved.revision, file.path, str(broken))
    return None


def is_etcd_empty(facts: Facts) -> bool:
    """Check whether the running etcd is known to contain only the keys that a control plane creates by itself."""
    return facts.own_answer is not None and _running_state(facts, facts.own_answer).is_empty


def _not_continued(backups: Iterable[LastBackup]) -> dict[LastBackup, Fingerprint]:
    """Map each backup to its revisions and hashes, omitting backups that are superseded by a newer backup with the same
    revision history.

    A superseded backup may still be the latest one in a repository that has been unreachable. Comparing etcd with that
    backup would understate the data loss.
    """
    states = {backup: backup.fingerprint() for backup in backups}

    def is_continued(backup: LastBackup) -> bool:
        later = (state for state in states.values() if state.revision > backup.state.revision)
        return any(may_continue(state, states[backup]) for state in later)

    return {backup: state for backup, state in states.items() if not is_continued(backup)}


def _running_state(facts: Facts, own: Answer) -> Fingerprint:
    """Summarise the revision and keys of the running etcd, so that it can be compared with the backups.

    Values are not read, because that would slow down the member. If etcd requires a password that is not available, the
    keys are omitted too.
    """
    state = Fingerprint(revision=own.revision, raft_index=own.raft_index)
    if facts.data_dir is not None:
        for _ in range(store.SAMPLE_COUNT):  # Retry, because etcd may reuse a page while it is being read.
            with contextlib.suppress(BackstayError, OSError), open_file(facts.data_dir / "member/snap/db") as database:
                state = replace(state, recoveries=recoveries_of(database))
                break
    if facts.options is not None:
        with contextlib.suppress(BackstayError), LiveSource(Client(facts.options)) as live:
            state = replace(state, keys=KeyTable.of(live.keys(Selection(), Revision(own.revision), sizes=False)))
    return state


def _state_in(file: BackupFile) -> Fingerprint:
    with contextlib.suppress(BackstayError), open_file(file.path) as snapshot:
        return fingerprint_of(snapshot)
    # The file is compressed or encrypted, so only its revision is known.
    return Fingerprint(revision=file.revision or 0)


def _names_one_of(path: Path, authorities: list[x509.Certificate]) -> bool:
    """Check whether the snapshot at `path` contains one of `authorities` as its cluster's published CA certificate."""
    try:
        with open_direct(str(path)) as source:
            published = source.get(PUBLISHED)
    except BackstayError:
        return False
    return published is not None and any(
        authority.public_bytes(Encoding.PEM) in published.value for authority in authorities
    )


def _lists_one_of(path: Path, cluster: Answer) -> bool:
    """Check whether the snapshot at `path` lists a member with the same name and peer URLs as a member of `cluster`."""
    present = {(member.name, member.peer_urls) for member in cluster.members}
    with contextlib.suppress(BackstayError), open_file(path) as snapshot:
        return any((member.name, member.peer_urls) in present for member in store.contents_of(snapshot).members)
    return False


def _authorities(facts: Facts) -> list[x509.Certificate]:
    settings = facts.api_server.settings if facts.api_server is not None else None
    with contextlib.suppress(OSError, ValueError):
        if isinstance(settings, Installation) and AUTHORITY_FLAG in settings.paths:
            return x509.load_pem_x509_certificates(settings.paths[AUTHORITY_FLAG].read_bytes())
    return []
