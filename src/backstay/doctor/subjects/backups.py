"""The backups on this host: the age and the state of the newest one, and where they are kept."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from backstay.backups.agent.repository_state import is_in_future
from backstay.backups.agent.status import future_finding
from backstay.backups.agent.status_findings import ATTEMPT_FAILED
from backstay.doctor.facts import EarlierHistory, Facts
from backstay.doctor.rule import check
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import OWN, advice, suggest
from backstay.errors.unknown import Unknown, known
from backstay.history.events import joined
from backstay.history.holds import Suspicion, suspicion_finding
from backstay.text.plural import enumerated

_MOST_NAMED = 5
OLD = timedelta(hours=26)
"""The newest backup is old after this time: a daily backup is then two hours late."""

NO_BACKUP = declare(
    "no-backup",
    Severity.WARNING,
    "No backup of this cluster was found on this host. Without a backup, lost data cannot be restored.",
    "save a backup now with `sudo backstay snapshot save FILE`; if you have backups in another directory, run doctor "
    "with --backups DIR",
)
TIMER_MISSING = declare(
    "timer-missing",
    Severity.WARNING,
    "Other hosts of this cluster are set up for backups, but this one is not. It takes no turns, and cannot make the backups "
    "when they are down.",
    "run `backstay deploy systemd --hosts LIST --start`, where LIST has all hosts",
)
BACKUP_OLD = declare(
    "backup-old",
    Severity.WARNING,
    "The newest backup is more than a day old. If etcd's data is lost, this backup cannot bring back the later writes.",
    "save a backup now with `sudo backstay snapshot save FILE`; if a scheduled job makes the backups, check that the job "
    "still works",
)
BACKUP_FAILING = declare(
    "backup-failing",
    Severity.WARNING,
    "The last scheduled backup could not be saved to one repository. `backstay status` calls this attempt-failed.",
    "run `sudo backstay run --now`, which tries again, and prints the reason if it fails",
)
BACKUP_INVALID = declare(
    "backup-invalid",
    Severity.ERROR,
    "The newest backup cannot be restored, because its file is damaged or incomplete.",
    "save a new backup now with `sudo backstay snapshot save FILE`; to see what is wrong with the damaged backup, "
    "run `backstay snapshot verify BACKUP`",
)
BACKUP_AHEAD = declare(
    "backup-ahead",
    Severity.WARNING,
    "The newest backup has a higher revision than the running etcd. If the backup is of this cluster, etcd has gone back to an "
    "earlier state: it started with an empty data directory, or somebody restored an older backup. Kubernetes may look healthy "
    "although objects are missing.",
    "list the missing objects with `sudo backstay kube lost --from FILE`, where FILE is the backup; if those objects belong to "
    "this cluster, restore some of them (`backstay kube restore --help`), or everything (`backstay recover`)",
)
KEYS_GONE = declare(
    "keys-gone",
    Severity.WARNING,
    "The number of users' keys has fallen by more than `max_key_loss` allows. That may be an accident, or a planned deletion. The "
    "last backup before it is held until you decide. `backstay status` calls this history-break.",
    "see what is missing with `sudo backstay kube lost`; if that was intended, run `backstay hold remove --reason TEXT`",
)
BACKUP_FILES = declare(
    "backup-files",
    Severity.WARNING,
    "Not every file in a directory of --backups is a good snapshot of one cluster: some are damaged, unfinished, unreadable or of "
    "another cluster.",
    "run `sudo backstay verify DIR`, which says what is wrong with each file",
)
BACKUPS_LOCKED = declare(
    "backups-locked",
    Severity.NOTE,
    "Files in a directory of --backups are encrypted, and doctor has no key for them. It could only compare them with the SHA-256 "
    "in their .json, if they have one.",
    "verify them where the key is; for files of age, add --identity FILE",
)
ON_DATA_DISK = declare(
    "backups-on-data-disk",
    Severity.NOTE,
    "The backups are on the same file system as etcd's data. If backups fill this file system, etcd stops; if the disk "
    "fails, both the data and the backups are lost.",
    "move the backups to another file system, and keep a copy on another machine",
)
PLAIN = declare(
    "backups-plain",
    Severity.NOTE,
    "Backups on this host are not encrypted. Whoever can read these files can read the cluster's data in them, including every "
    "Secret that the API server has not encrypted.",
    "save encrypted backups with `sudo backstay snapshot rotate DIR --keep 30d --encrypt-to KEY`, where KEY is a public "
    "SSH key or a public key of the program `age`; then delete the unencrypted files",
)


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
            remedy = advice("`{}` says what is wrong with each file", suggest(OWN, "sudo backstay verify {}", folder))
            yield BACKUP_FILES.at(str(folder), evidence, remedy=remedy)
        if locked := sum(file.is_locked for file in found.files):
            yield BACKUPS_LOCKED.at(
                str(folder), f"{locked} of {len(found.files)} files need a key, and were not opened"
            )


@check("backups", "age and state of the newest backup")
def backups(facts: Facts) -> Iterator[Finding]:
    """Repositories are judged by the verdict of `backstay status`. Its errors are warnings here, because etcd is not broken."""
    troubles = [
        replace(trouble, code=KEYS_GONE.code) if isinstance(trouble, Suspicion) else trouble
        for trouble in (*known(facts.backup_troubles), *_unheld_suspicion(facts))
    ]
    for trouble in joined(troubles, facts.now):
        code = BACKUP_FAILING.code if trouble.code == ATTEMPT_FAILED.code else trouble.code
        yield Finding(code, min(trouble.severity, Severity.WARNING), trouble.subject, trouble.evidence, trouble.remedy)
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
                f"on the same file system ({found.disk.mount_point}) as etcd's data in {facts.data_dir}",
            )
        if plain := [file for file in found.files if file.path.suffix == ".db"]:
            yield PLAIN.at(
                str(found.directory),
                f"files without encryption: {len(plain)} of {len(found.files)}, for example {plain[0].path.name}",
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
    """Backups belong to the cluster. So a host that has none says what it knows about the other hosts."""
    if facts.hosts_with_setup:
        deploy = suggest(OWN, "backstay deploy systemd --hosts {} --start", ",".join(facts.host_names))
        evidence = f"it has no backstay.toml and no timer, unlike {enumerated(facts.hosts_with_setup)}"
        return TIMER_MISSING.at("this host", evidence, remedy=advice("run `{}`", deploy))
    files = [file for found in known(facts.backups) for file in found.files]
    evidence = "no backup in the usual directories"
    if files:
        evidence = (
            f"only backups of other clusters were found, for example {files[0].path} (cluster {files[0].cluster})"
        )
    others = [peer.name for peer in facts.peers if peer.name]
    if not others or facts.host_names or facts.installation is None:
        return NO_BACKUP.at("this host", evidence)
    ask = suggest(OWN, "backstay doctor --hosts {}", ",".join(sorted({facts.installation.name, *others})))
    remedy = advice(
        "`{}` shows whether they do, and how this host gets its timer. If they do not, {}",
        ask,
        advice(NO_BACKUP.remedy),
    )
    return NO_BACKUP.at(
        "this host", f"{evidence}; whether {enumerated(others)} make backups is unknown here", remedy=remedy
    )


def _unheld_suspicion(facts: Facts) -> Iterator[Finding]:
    """Many keys are gone since the last backup, and no backup has held it yet."""
    if isinstance(earlier := facts.earlier, EarlierHistory) and earlier.suspected:
        if_intended = "remove the hold that the next backup sets"
        yield suspicion_finding(
            "etcd", f"since the backup {earlier.source}, {earlier.why}", earlier.suspected, if_intended
        )


def _age(facts: Facts) -> Iterator[Finding]:
    """The age of the backups that no promise covers. A copy of a file has a new time, so the time in its .json comes first."""
    times = {last.address: last.time for last in facts.last_backups}
    times |= {str(file.path): file.saved or file.modified for file in facts.own_backups if not file.problem}
    dated = {name: time for name, time in times.items() if not is_in_future(time, facts.now)}
    newest = max(dated, key=dated.__getitem__, default=None)
    found = (str(file.path) for file in facts.own_backups if not file.saved)  # the troubles have the files with a .json
    yield from (
        future_finding(name, "the file", times[name], facts.now)
        for name in found
        if name in times.keys() - dated.keys()
    )
    if newest is not None and (age := facts.now - dated[newest]) > OLD:
        yield BACKUP_OLD.at(newest, f"the newest backup was saved {age // timedelta(hours=1)} hours ago")
