"""`backstay check`: test a whole repository without a key."""

from __future__ import annotations

import os

from backstay.cli.commands.verify import as_data, as_text
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import switch_option
from backstay.cli.output.backups import say_shared_names
from backstay.errors import ExitStatus
from backstay.errors.findings import Severity, worst
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.restore.verify import verify
from backstay.snapshot.verify import Level


@repository_command(
    examples="""
    backstay check /mnt/backups
    backstay check s3://bucket/etcd --read-data
    """
)
@switch_option("--read-data", help="Read every file and compare its SHA-256, not only its size.")
def check(call: RepositoryCall, *, read_data: bool) -> int:
    """Check that REPO is complete: each backup is signed, none is missing from the sequence, and all files of each backup exist.
    No key is needed.

    The exit status is 4 when a file is missing or changed, and 6 when a signature or the order of backups is wrong.

    To prove that the backups decrypt and restore, use `backstay verify`.
    """
    with call.progress() as progress, call.opened() as opened:
        catalogue = read_catalogue(opened)
        say_shared_names(opened, catalogue.points, call.reporting)
        verified = verify(
            opened,
            catalogue,
            catalogue.points,
            Level.INTACT if read_data else Level.LISTED,
            spill=call.access.scratch(),
            entropy=os.urandom,
            progress=progress,
        )
    call.show(as_data(verified), lambda: as_text(verified))
    if catalogue.damage:
        return ExitStatus.TAMPERED
    if worst(verified.all_findings) is Severity.ERROR:
        return ExitStatus.VERIFICATION_FAILED
    return ExitStatus.OK
