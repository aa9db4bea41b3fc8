"""Checks of the backups on this host: the age and integrity of the latest backup, and where backups are stored."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from backstay.backups.agent.repository_state import is_in_future
from backstay.backups.agent.status import future_finding
from backstay.doctor.facts import EarlierHistory, Facts
from backstay.doctor.rule import check
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, advice, suggest
from backstay.errors.unknown import Unknown, known
from backstay.findings.backups import ATTEMPT_FAILED
from backstay.findings.doctor_control_plane import (
    BACKUP_AHEAD,
    BACKUP_FAILING,
    BACKUP_FILES,
    BACKUP_INVALID,
    BACKUP_OLD,
    BACKUPS_LOCKED,
    KEYS_GONE,
    NO_BACKUP,
    ON_DATA_DISK,
    PLAIN,
    TIMER_MISSING,
)
from backstay.history.events import joined
from backstay.history.holds import Suspicion, suspicion_finding
from backstay.text.plural import enumerated

_MOST_NAMED = 5
OLD = timedelta(hours=26)
"""The age at which the latest backup is reported as old. A daily backup is two hours overdue at this point."""


def _named_files(facts: Facts) -> Iterator[Finding]:
    for folder, found in known(facts.named_files):
        bad = [
            f"{file.path.relative_to(folder)} ({'other cluster' if found.is_foreign(file) else file.outcome.value})"
            for file in found.files
            if not (file.is_usable or file.is_locked) or found.is_foreign(file)
        ]
        if bad:
            more = f" and {len(bad) - _MOST_NAMED} more" if len(bad) > _MOST_NAMED else ""
            evidence = f"{len(bad)} of {len(found.files)} files: {', '.join(bad[-_MOST_NAMED:])}{more}"
            remedy = advice(
                "run `{}` to see what is wrong with each file", suggest(OWN, "sudo backstay verify {}", folder)
            )
            yield BACKUP_FILES.at(str(folder), evidence, remedy=remedy)
        if locked := sum(file.is_locked for file in found.files):
            yield BACKUPS_LOCKED.at(
                str(folder), f"{locked} of {len(found.files)} files were not opened because they require a private key"
            )


@check("backups", "age and integrity of the latest backup")
def backups(facts: Facts) -> Iterator[Finding]:
    """Check the age, integrity and location of the backups.

    Repositories are assessed in the same way as by `backstay status`, but errors are downgraded to warnings because
    etcd itself is not affected.
    """
    problems = [
        replace(problem, code=KEYS_GONE.code) if isinstance(problem, Suspicion) else problem
        for problem in (*known(facts.backup_problems), *_unheld_suspicion(facts))
    ]
    for problem in joined(problems, facts.now):
        code = BACKUP_FAILING.code if problem.code == ATTEMPT_FAILED.code else problem.code
        yield Finding(code, min(problem.severity, Severity.WARNING), problem.subject, problem.evidence, problem.remedy)
    yield from _named_files(facts)
    if facts.installation is None or isinstance(facts.backups, Unknown):
        return
    for found in (found for found in facts.backups if found.files):
        if (
            facts.data_disk is not None
            and found.disk is not None
            and facts.data_disk.mount_point == found.disk.mount_point
        ):
            yield ON_DATA_DISK.at(
                str(found.directory),
                f"on the same file system ({found.disk.mount_point}) as the etcd data in {facts.data_dir}",
            )
        if plain := [file for file in found.files if file.path.suffix == ".db"]:
            yield PLAIN.at(
                str(found.directory),
                f"{len(plain)} of {len(found.files)} files are unencrypted, for example {plain[0].path.name}",
            )
    own, newest = facts.own_backups, facts.newest_backup
    if not own and not facts.repositories and not facts.last_backups:
        yield _without_backup(facts)
    if own and own[-1].problem:
        yield BACKUP_INVALID.at(str(own[-1].path), own[-1].problem)
    if (
        newest is not None
        and facts.earlier is None
        and facts.revision is not None
        and (newest.revision or 0) > facts.revision
    ):
        yield BACKUP_AHEAD.at(
            str(newest.path),
            f"the backup is at revision {newest.revision}, but etcd is only at revision {facts.revision}",
        )
    if not facts.repositories:
        yield from _age(facts)


def _without_backup(facts: Facts) -> Finding:
    """Return the finding for a host that has no backups.

    Any host can back up the cluster, so the finding includes what is known about the other hosts.
    """
    if facts.hosts_with_setup:
        deploy = suggest(OWN, "backstay deploy systemd --hosts {} --start", ",".join(facts.host_names))
        evidence = (
            f"backstay.toml and the backup timer are missing here, but present on {enumerated(facts.hosts_with_setup)}"
        )
        return TIMER_MISSING.at("this host", evidence, remedy=advice("run `{}`", deploy))
    files = [file for found in known(facts.backups) for file in found.files]
    evidence = "no backups found in the standard directories"
    if files:
        evidence = f"found only backups of other clusters, such as {files[0].path} (cluster {files[0].cluster})"
    others = [peer.name for peer in facts.peers if peer.name]
    if not others or facts.host_names or facts.installation is None:
        return NO_BACKUP.at("this host", evidence)
    ask = suggest(OWN, "backstay doctor --hosts {}", ",".join(sorted({facts.installation.name, *others})))
    remedy = advice(
        "run `{}`, which checks whether the other hosts take backups and shows how to install the backup timer here. "
        "If no host takes backups, {}",
        ask,
        advice(NO_BACKUP.remedy),
    )
    return NO_BACKUP.at(
        "this host",
        f"{evidence}; this host cannot tell whether backups are taken on {enumerated(others)}",
        remedy=remedy,
    )


def _unheld_suspicion(facts: Facts) -> Iterator[Finding]:
    """Yield a finding if many keys have disappeared since the last backup, and no hold protects that backup from expiring yet."""
    if isinstance(earlier := facts.earlier, EarlierHistory) and earlier.suspected:
        if_intended = (
            "wait for the next backup, which will place the earlier backup on hold so that it cannot expire. Then "
            "remove that hold"
        )
        yield suspicion_finding("etcd", f"since backup {earlier.source}, {earlier.why}", earlier.suspected, if_intended)


def _age(facts: Facts) -> Iterator[Finding]:
    """Check the age of backups that are not covered by an RPO.

    The timestamp in a backup's `.json` file takes precedence over the modification time, which changes when the file is
    copied.
    """
    times = {last.address: last.time for last in facts.last_backups}
    times |= {str(file.path): file.saved or file.modified for file in facts.own_backups if not file.problem}
    dated = {name: time for name, time in times.items() if not is_in_future(time, facts.now)}
    newest = max(dated, key=dated.__getitem__, default=None)
    # Check only the backup files that have no `.json` metadata file. Problems with the others are already in
    # `facts.backup_problems`.
    found = (str(file.path) for file in facts.own_backups if not file.saved)
    yield from (
        future_finding(name, "the file", times[name], facts.now)
        for name in found
        if name in times.keys() - dated.keys()
    )
    if newest is not None and (age := facts.now - dated[newest]) > OLD:
        yield BACKUP_OLD.at(newest, f"the latest backup was taken {age // timedelta(hours=1)} hours ago")
