"""The fact sheet rows for a member's files: data location, database contents, certificates and settings."""

from collections.abc import Iterator
from datetime import datetime

from backstay.cluster.certificates.inspect import CertificateFile
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.sheet.cells import Cell, CellDraft, Row, quoted
from backstay.doctor.sheet.members import name_of
from backstay.errors.findings import Severity
from backstay.errors.unknown import Unknown, known
from backstay.host import DiskSpace
from backstay.host.discovery import InstallationKind
from backstay.text.plural import counted
from backstay.text.times import day_text, moment_text
from backstay.text.values import size_text
from backstay.verdict.state import FIRST_REVISION

_LOG_FILE_BYTES = 64_000_000
"""The size of a WAL segment. etcd exits if there is not enough disk space for the next segment."""


def data_cells(facts: Facts, own: str) -> list[Cell]:
    """Return the fact sheet cells for etcd's files on this host."""
    cells = _place(facts).cells(Row.DATA, own) + _settings(facts).cells(Row.SETTINGS, own)
    return cells if facts.serves else cells + _what_is_left(facts).cells(Row.DATABASE, own)


def quota_cells(facts: Facts, own: str) -> Iterator[Cell]:
    """Yield a cell with the database size, quota and revision of each member that responded."""
    if facts.live is None:
        return
    saved = max(facts.last_backups, key=lambda last: last.time).state.revision if facts.last_backups else 0
    quotas = {member.name: member.reading.quota_bytes for member in facts.vitals if member.reading is not None}
    for health, status in facts.live.statuses:
        draft = CellDraft()
        name = name_of(health, facts, own)
        size = status.database_size_bytes
        quota = status.quota_bytes or quotas.get(name, 0)
        draft.add(size_text(size) + (f" of {size_text(quota)}" if quota > 0 else ""), is_unusual=0 < quota <= size)
        draft.add(f"revision {status.header.revision}")
        if name == own and saved > status.header.revision and facts.serves:
            draft.mark(f"last backup is at revision {saved}")
        yield from draft.cells(Row.DATABASE, name, is_local=name == own)


def _place(facts: Facts) -> CellDraft:
    draft = CellDraft()
    if facts.is_data_unmounted:
        draft.mark("only inside the container (no volume mounted)")
        return draft
    if facts.unmounted is not None:
        draft.mark(f"nothing is mounted at {facts.unmounted}")
    for mount in facts.silent_mounts:
        draft.mark(f"{mount.place} is not responding")
    draft.mark(facts.disk_error)
    if facts.removed_file is not None:
        draft.mark(f"the {facts.removed_file.role} that etcd has open was moved or deleted")
    if facts.closed:
        draft.mark(f"the etcd user cannot access {facts.closed[0].path}")
    if facts.data_dir is not None and facts.kind is not InstallationKind.STATEFULSET:
        draft.add(str(facts.data_dir))
    for disk in facts.disks:
        _add_disk(draft, disk, serves=facts.serves)
    return draft


def _add_disk(draft: CellDraft, disk: DiskSpace, *, serves: bool) -> None:
    """Add a disk's free space and any problems to the cell. A read-only disk is flagged only if etcd is down, because
    every disk appears read-only from inside a systemd sandbox.
    """
    draft.add(f"{size_text(disk.available)} free on {disk.file_system}", is_unusual=disk.available < _LOG_FILE_BYTES)
    if disk.inodes_total and not disk.inodes_available:
        draft.mark("no free inodes")
    if disk.is_read_only and not serves:
        draft.mark(f"{disk.mount_point} is read-only")


def _what_is_left(facts: Facts) -> CellDraft:
    """Describe the files of a member that is down, and the other places where its data can be found."""
    draft = CellDraft()
    stored = facts.stored
    if isinstance(stored, Unknown):
        draft.mark(f"not read: {stored.why}")
    elif isinstance(stored, StoredFacts):
        _add_files(draft, stored)
    for other in known(facts.other_stores):
        draft.add(
            f"{other.directory} is at revision {other.revision}", is_unusual=other.revision > (facts.revision or 0)
        )
    times = [last.time for last in facts.last_backups]
    if facts.newest_backup is not None:
        times.append(facts.newest_backup.modified)
    if times:
        draft.add(f"last backup {moment_text(max(times), facts.now)} UTC")
    return draft


def _add_files(draft: CellDraft, stored: StoredFacts) -> None:
    damage = [found for found in (*stored.findings, *stored.log_findings) if found.severity is Severity.ERROR]
    if stored.revision == 0:
        draft.mark("no database")
    elif stored.revision == FIRST_REVISION:
        draft.mark(_without_keys(stored))
    elif stored.revision is not None:
        draft.add(f"revision {stored.revision}")
    elif stored.problem is not None:
        draft.add(quoted(stored.problem.why or stored.problem.what), is_unusual=stored.is_damaged)
    for found in damage[:1]:
        draft.mark(f"{found.code} in {found.subject}")


def _without_keys(stored: StoredFacts) -> str:
    """Describe a database that contains no keys. The database can lag behind the WAL, so an empty file alone does not
    mean that there is no data.
    """
    applied = stored.inspection.contents.consistent_index if stored.inspection is not None else None
    later = stored.log.last.index - (applied or 0)
    return (
        f"the database contains no keys, but the WAL contains {counted(later, 'newer record')}"
        if later > 0
        else "no keys"
    )


def _settings(facts: Facts) -> CellDraft:
    draft = CellDraft()
    for certificate in facts.certificates:
        draft.mark(_flaw_of(certificate, facts.now))
    if facts.installation is not None:
        draft.mark(facts.installation.settings_problem)
    if facts.newer_files:
        draft.add(f"changed since startup: {', '.join(path.name for path in facts.newer_files)}")
    elif facts.changed is not None and facts.changed_file is not None:
        name = facts.changed_file if facts.changed_file == facts.data_dir else facts.changed_file.name
        draft.add(f"{name} last changed {moment_text(facts.changed, facts.now)} UTC")
    ends = [(one.not_after, one.path.name) for one in facts.certificates if one.not_after and one.not_after > facts.now]
    for end, name in sorted(ends)[:1]:
        draft.add(f"next to expire: {name} on {day_text(end, facts.now)}")
    return draft


def _flaw_of(certificate: CertificateFile, now: datetime) -> str:
    name = certificate.path.name
    if certificate.problem:
        return "" if certificate.may_need_sudo else f"{name}: {certificate.problem}"
    if certificate.not_after is not None and certificate.not_after <= now:
        return f"{name} expired on {day_text(certificate.not_after, now)}"
    if certificate.not_before is not None and certificate.not_before > now:
        return f"{name} is not yet valid"
    if certificate.key_fits is False:
        return f"{name} does not match its key"
    if certificate.is_issued_by_authority is False:
        return f"{name} is not signed by its CA"
    return ""
