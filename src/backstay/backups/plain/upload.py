"""Compress and encrypt a snapshot, then upload it to a destination.

If a destination is full, expired backups are deleted and the upload is retried. Used by `run` and by `agent` for plain
destinations.
"""

import hashlib
import io
import tarfile
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.plain.cleanup import clean
from backstay.backups.plain.compress_encrypt import Sealing, digest_of, seal
from backstay.backups.plain.destination import Destination, deliver
from backstay.backups.plain.file_names import companions_name, make_name
from backstay.backups.plain.metadata_file import BackupRecord, CompanionsRecord, encode_record
from backstay.backups.plain.origin import Origin
from backstay.blobs import file_content
from backstay.crypto.recipients import Recipients
from backstay.durable.nameless_file import NamelessFile
from backstay.formats.assessment import Answer, Assessment
from backstay.policy.plain_retention import Retention
from backstay.repository.points.companions import CompanionSet, companion_recipients
from backstay.snapshot.save import SaveReport
from backstay.telemetry import Progress
from backstay.text.values import hex_id

READ_BACK_BYTES = 64 << 20
"""The maximum size of a backup that is read back from a remote destination for verification even if the user did not
request it.
"""


@dataclass(frozen=True, slots=True)
class Parcel:
    """A backup that is ready for upload: the file at `path`, its metadata in decoded and encoded form, and the cluster
    that it was taken from.
    """

    path: Path
    record: BackupRecord
    record_bytes: bytes
    cluster: Origin
    companions: bytes = b""


def pack(
    saved: SaveReport,
    sealed: NamelessFile,
    time: datetime,
    sealing: Sealing,
    *,
    progress: Progress,
    cluster_name: str = "",
    assessment: Assessment | None = None,
    companions: CompanionSet | None = None,
    is_extra: bool = False,
) -> Parcel:
    """Compress and encrypt the snapshot into `sealed` and build its metadata. `cluster_name` is the name in
    `backstay.toml`. Errors from `seal` are propagated.
    """
    path = saved.path
    if not sealing.is_plain:
        path = sealed.path
        seal(saved.path, sealed, sealing, progress)
    size, sha256 = digest_of(path)
    name = make_name(time, compressed=sealing.compress, encryption=sealing.encryption)
    own = hex_id(saved.member_id)
    members = frozenset({own, *(hex_id(comparison.member_id) for comparison in saved.comparisons)})
    cluster = Origin("" if saved.cluster_id is None else hex_id(saved.cluster_id), members, cluster_name)
    record = BackupRecord(
        name, time, size, sha256, saved.revision, replace(cluster, members=frozenset({own})), is_extra=is_extra
    )
    record = replace(record, assessment=assessment or Assessment(current=Answer.YES if saved.is_current else Answer.NO))
    files = b""
    if companions is not None and sealing.recipients is not None:
        suffix, files = pack_companions(companions, sealing.recipients, time)
        stored = CompanionsRecord(companions_name(name, suffix), len(files), hashlib.sha256(files).hexdigest())
        record = replace(record, companions=stored)
    labels = sealing.recipients.labels if sealing.recipients is not None else ()
    return Parcel(
        path, record, encode_record(record, saved, compressed=sealing.compress, encrypted_to=labels), cluster, files
    )


def bring(
    destination: Destination, parcel: Parcel, now: datetime, retention: Retention, *, verify_copy: bool = False
) -> None:
    """Upload the backup to `destination`. Errors from `deliver` are propagated."""
    record = parcel.record
    reads_back = verify_copy or destination.directory is not None or record.size <= READ_BACK_BYTES
    content = file_content(parcel.path)

    def send() -> None:
        if record.companions is not None:
            with suppress(errors.BlobExists):  # The first attempt may already have uploaded the file.
                destination.store.put(record.companions.file, parcel.companions)
        deliver(destination, record, content, parcel.record_bytes, reads_back=reads_back)

    try:
        send()
    except errors.StorageFull:
        # Free up space by deleting expired backups. This is safe even though the new backup has not been stored yet,
        # because the newest valid backup is always kept.
        if not clean(destination, now, retention, parcel.cluster).removed:
            raise
        send()


def pack_companions(companions: CompanionSet, recipients: Recipients, time: datetime) -> tuple[str, bytes]:
    """Pack the control-plane files into an encrypted tar archive that can be restored with standard tools, such as
    `age -d | tar -x -C /`.

    Return the encryption suffix and the archive contents. If the files have their own recipients, the archive is
    encrypted only to those recipients.
    """
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w") as archive:
        for file in companions.files:
            listed = file.listed
            member = tarfile.TarInfo(file.listed.path.lstrip("/"))
            member.size = len(file.content)
            member.mode = listed.mode
            member.mtime = int(time.timestamp())
            member.uid = listed.uid
            member.gid = listed.gid
            member.uname = listed.owner
            member.gname = listed.group
            if listed.link:
                member.type = tarfile.SYMTYPE
                member.linkname = listed.link
            archive.addfile(member, io.BytesIO(file.content))
    plain.seek(0)
    recipients = companion_recipients(companions.recipients) or recipients
    encrypted = io.BytesIO()
    recipients.encrypt(plain, encrypted)
    return recipients.suffix, encrypted.getvalue()
