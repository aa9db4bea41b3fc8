"""The manifests and keys that a backup has lost since its predecessor on the same host.

The host alone cannot show such a loss: without its manifest, no flag of the API server names a missing file.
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
"""A host that has run for so long without a file no longer misses it, unless the file is essential."""


def find_lost(
    previous: AssessmentReport, present: Mapping[str, UsableFile], settings: BackupSettings, now: datetime
) -> dict[str, datetime]:
    """The paths that a backup with the `present` files has lost, and since when."""
    lost = {}
    for path in missing_files(previous.expected, present):
        file = previous.expected[path]
        since = previous.lost.get(path, now)
        is_wanted = path not in settings.given_up and (now - since < MISSED_FOR or _is_essential(path, file))
        if is_wanted and _is_lost_on_host(path, file, HostFiles(settings.root)):
            lost[path] = since
    return lost


def lost_findings(report: AssessmentReport, settings: BackupSettings, reported: Collection[str]) -> Iterator[Finding]:
    """A warning for each lost file of `report`, except for the paths that are `told` already."""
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
    """Only a person gives these up. A program can run for months with a key that is in no file any more."""
    if file.kind == MANIFEST:
        return file.identity in CONTROL_PLANE
    return file.kind == TOKEN or path.endswith((*SERVICE_ACCOUNT_KEYS, "ca.key", "ca-key.pem"))


def _is_lost_on_host(path: str, file: UsableFile, host: HostFiles) -> bool:
    """A file that is still there is only no longer chosen, by a flag or by `companions`."""
    try:
        return not is_usable(path, file.kind, host.read_bytes(path))
    except OSError, ValueError:
        return not path.endswith((".crt", ".pub"))  # these are public, and a flag names each one that matters
