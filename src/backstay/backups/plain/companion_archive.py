"""The companions of a plain backup: an encrypted tar file beside it, which `age -d | tar -x -C /` restores."""

import io
import tarfile
from datetime import datetime

from backstay.crypto.recipients import Recipients
from backstay.repository.points.companions import CompanionSet, companion_recipients


def pack_companions(companions: CompanionSet, recipients: Recipients, time: datetime) -> tuple[str, bytes]:
    """The suffix of the encryption, and the file. If the companions have recipients of their own, only these can read it."""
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
