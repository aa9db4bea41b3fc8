"""`backstay check`: check the integrity of a whole repository without a private key."""

import os

from backstay.backups.restore.verify import verify
from backstay.cli.commands.verify import as_data, as_text
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import switch_option
from backstay.errors import ExitStatus
from backstay.errors.findings import Severity, worst
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.resolve.breaks import warn_of_shared_names
from backstay.snapshot.verification_level import Level


@repository_command(
    examples="""
    backstay check /mnt/backups
    backstay check s3://bucket/etcd --read-data
    """
)
@switch_option("--read-data", help="Also read every file, and exit with status 4 on a SHA-256 mismatch.")
def check(call: RepositoryCall, *, read_data: bool) -> int:
    """Check that REPO is complete: every backup is signed, none is missing from the sequence, and all of their files exist. No
    private key is required.

    The exit status is 4 if a file is missing or has the wrong size, and 6 if a signature or the order of backups is invalid. Any
    corruption is recorded so that new backups do not depend on the affected data; use `backstay repair` to fix it.

    To verify that the backups can be decrypted and restored, use `backstay verify`.
    """
    level = Level.INTACT if read_data else Level.LISTED
    with call.progress() as progress, call.opened(writes=True) as opened:
        catalogue = read_catalogue(opened)
        warn_of_shared_names(opened, catalogue.points, call.reporting)
        verified = verify(
            opened,
            catalogue,
            catalogue.points,
            level,
            spill=call.access.scratch(),
            entropy=os.urandom,
            progress=progress,
        )
    call.show(as_data(verified), lambda: as_text(verified, str(level), call.reporting))
    if catalogue.damage:
        return ExitStatus.TAMPERED
    if worst(verified.all_findings) is Severity.ERROR:
        return ExitStatus.VERIFICATION_FAILED
    return ExitStatus.OK
