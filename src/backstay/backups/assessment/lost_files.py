"""Detect manifests and keys that were in this host's previous backup but are now missing.

Inspecting the host alone cannot reveal this: once the API server's manifest is missing, there are no flags that refer
to the missing files.
"""

import json
from collections.abc import Collection, Iterator, Mapping
from datetime import datetime, timedelta

from backstay.backups.assessment.last_report import AssessmentReport
from backstay.backups.companions.paths import MANIFEST, SERVICE_ACCOUNT_KEYS, TOKEN, UsableFile
from backstay.backups.companions.usable import is_usable, missing_files
from backstay.backups.create.settings import BackupSettings
from backstay.errors.findings import Finding
from backstay.findings.backup_contents import COMPANION_LEFT_OUT
from backstay.host.discovery import HostFiles
from backstay.host.discovery.installation import CONTROL_PLANE

MISSED_FOR = timedelta(days=7)
"""How long a control-plane file is still reported as missing after it disappears. Essential files are reported indefinitely."""


def find_lost(
    previous: AssessmentReport, present: Mapping[str, UsableFile], settings: BackupSettings, now: datetime
) -> dict[str, datetime]:
    """Return the control-plane files that were in earlier backups and have since been lost, with the time at which each
    went missing. `present` contains the usable files in the new backup.

    A file is not reported in any of these cases:

    * It is no longer expected (`settings.given_up`).
    * It is still usable on the host.
    * It is not essential and has been missing for longer than `MISSED_FOR`.
    """
    lost = {}
    for path in missing_files(previous.expected, present):
        file = previous.expected[path]
        since = previous.lost.get(path, now)
        is_wanted = path not in settings.given_up and (now - since < MISSED_FOR or _is_essential(path, file))
        if is_wanted and _is_lost_on_host(path, file, HostFiles(settings.root)):
            lost[path] = since
    return lost


def lost_findings(report: AssessmentReport, settings: BackupSettings, reported: Collection[str]) -> Iterator[Finding]:
    """Yield a warning for each missing file in `report`, except for the paths that are already in `reported`."""
    given_up = json.dumps([*settings.given_up, *report.lost], ensure_ascii=False)
    for path in sorted(report.lost.keys() - reported):
        wait = "" if _is_essential(path, report.expected[path]) else f"wait {MISSED_FOR.days} days, or "
        yield COMPANION_LEFT_OUT.at(
            path,
            "this file was included in earlier backups but is now missing or corrupt",
            remedy="restore the file so that the next run can take a backup. If you removed the file intentionally, "
            f"{wait}add this line under [clusters.{settings.cluster}] in backstay.toml: given_up = {given_up}",
        )


def _is_essential(path: str, file: UsableFile) -> bool:
    """Check whether a file is essential, so that its loss is reported until the operator acknowledges it. The loss may
    otherwise go unnoticed, because a process can run for months with a key whose file no longer exists.
    """
    if file.kind == MANIFEST:
        return file.identity in CONTROL_PLANE
    return file.kind == TOKEN or path.endswith((*SERVICE_ACCOUNT_KEYS, "ca.key", "ca-key.pem"))


def _is_lost_on_host(path: str, file: UsableFile, host: HostFiles) -> bool:
    """Check whether a file that is absent from the backup has really been lost, meaning that it is also missing or
    unusable on the host. An intact file may have been omitted only because a flag or the `companions` setting changed.
    A missing `.crt` or `.pub` file does not count as lost.
    """
    try:
        return not is_usable(path, file.kind, host.read_bytes(path))
    except OSError, ValueError:
        # Certificates and public keys are not secret, and the ones that matter are referenced by a flag.
        return not path.endswith((".crt", ".pub"))
