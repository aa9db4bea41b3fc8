"""Packs a snapshot once, and stores it at each place.

If a place is full, old backups are removed there before a second attempt. Called by `run` and by the plain copies of
`agent`.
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
"""Up to this size, a backup is read back from a remote place even if the user did not ask for it."""


@dataclass(frozen=True, slots=True)
class Parcel:
    """The packed backup at `path`, its record, and the encoded record. `cluster` is the cluster that was backed up."""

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
    """Compress and encrypt the snapshot into `sealed`. `cluster_name` is the name in `backstay.toml`. Raises as `seal` does."""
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
    """Store the packed backup at `destination`. Raises as `deliver` does."""
    record = parcel.record
    reads_back = verify_copy or destination.directory is not None or record.size <= READ_BACK_BYTES
    content = file_content(parcel.path)

    def send() -> None:
        if record.companions is not None:
            with suppress(errors.BlobExists):  # from the first attempt
                destination.store.put(record.companions.file, parcel.companions)
        deliver(destination, record, content, parcel.record_bytes, reads_back=reads_back)

    try:
        send()
    except errors.StorageFull:
        # Expired backups can be removed before the new one is stored, because the newest good backup always stays.
        if not clean(destination, now, retention, parcel.cluster).removed:
            raise
        send()


def pack_companions(companions: CompanionSet, recipients: Recipients, time: datetime) -> tuple[str, bytes]:
    """Pack the control-plane files as an encrypted tar file, which `age -d | tar -x -C /` restores.

    Returns the suffix of the encryption and the file. If these files have their own recipients, only those can read it.
    """
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w") as archive:
        for file in companions.files:
            listed, member = file.listed, tarfile.TarInfo(file.listed.path.lstrip("/"))
            member.size, member.mode, member.mtime = len(file.content), listed.mode, int(time.timestamp())
            member.uid, member.gid, member.uname, member.gname = listed.uid, listed.gid, listed.owner, listed.group
            if listed.link:
                member.type, member.linkname = tarfile.SYMTYPE, listed.link
            archive.addfile(member, io.BytesIO(file.content))
    plain.seek(0)
    recipients = companion_recipients(companions.recipients) or recipients
    encrypted = io.BytesIO()
    recipients.encrypt(plain, encrypted)
    return recipients.suffix, encrypted.getvalue()
