"""Whether backups can fill etcd's own disk, and whether they are encrypted. The check `backups` calls this."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

ON_DATA_DISK = findings.declare(
    "backups-on-data-disk",
    Severity.NOTE,
    "The backups are on the same file system as etcd's data. If backups fill this file system, etcd stops; if the disk "
    "fails, both the data and the backups are lost.",
    "move the backups to another file system, and keep a copy on another machine",
)
PLAIN = findings.declare(
    "backups-plain",
    Severity.NOTE,
    "Backups on this host are not encrypted. Whoever can read these files can read every Secret that the cluster had "
    "when they were saved.",
    "save encrypted backups with `backstay snapshot rotate DIR --keep 30d --encrypt-to KEY`, where KEY is a public "
    "SSH key or a public key of the program `age`; then delete the unencrypted files",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check each directory with backups."""
    for backups in facts.backups:
        if not backups.files:
            continue
        where = str(backups.directory)
        if facts.data_disk is not None and backups.disk is not None:
            mount = facts.data_disk.mount_point
            if mount == backups.disk.mount_point:
                yield ON_DATA_DISK.at(where, f"on the same file system ({mount}) as etcd's data in {facts.data_dir}")
        plain = [file for file in backups.files if file.path.suffix == ".db"]
        if plain:
            yield PLAIN.at(
                where,
                f"files without encryption: {len(plain)} of {len(backups.files)}, for example {plain[0].path.name}",
            )
