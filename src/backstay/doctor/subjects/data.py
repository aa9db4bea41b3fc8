"""Checks of the local member's data: whether its database and WAL are intact, and whether etcd is configured with the
correct directories.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.cluster.flag_table import minor_of
from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.cluster_state import state_of
from backstay.doctor.facts import Facts, OtherStore, StoredFacts
from backstay.doctor.repairs.settings import Draft, whole_path
from backstay.doctor.repairs.steps import CopyFromContainer, Move, Repair, RestartUnit, WriteFile, text_of
from backstay.doctor.rule import Advice, Decision, check, rule
from backstay.doctor.subjects import disk
from backstay.durable.state_directory import REPAIR_SNAPSHOTS
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import OWN, READ_ONLY, ROUTINE, advice, suggest
from backstay.errors.unknown import known
from backstay.findings.doctor_host import CHECK_NOT_RUN
from backstay.findings.doctor_storage import (
    DATA_ELSEWHERE,
    DATA_REMOVED,
    DATA_UNMOUNTED,
    DATABASE_DAMAGED,
    DISK_FULL,
    LOG_ELSEWHERE,
    LOG_EMPTY,
)
from backstay.findings.etcd_files import (
    DATABASE_BEHIND_SNAPSHOT,
    DIRECTORY_DATABASE_LOST,
    DIRECTORY_NO_LOG,
    DIRECTORY_NO_MEMBER,
    DIRECTORY_PROXY,
    LOG_DAMAGED,
    LOG_ENDS_EARLY,
    LOG_GAP,
    LOG_METADATA_MISMATCH,
    LOG_METADATA_MISSING,
    LOG_SEGMENT_MISSING,
    RAFT_SNAPSHOT_MISSING,
)
from backstay.findings.snapshots import ALARM_INSIDE, VALUES_SEALED
from backstay.host.bootstrap_guard_manifest import is_guarded
from backstay.host.discovery import HostFiles, Installation, InstallationKind
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, urls_of
from backstay.host.member.manual import stop_advice
from backstay.recover.bootstrap.survivors import NO_LOG
from backstay.runtime import file_status
from backstay.snapshot.opened.downloads import shown
from backstay.verdict.membership import serve_together
from backstay.verdict.state import FIRST_REVISION

DAMAGE = (
    DATABASE_DAMAGED,
    DIRECTORY_DATABASE_LOST,
    DIRECTORY_NO_LOG,
    LOG_SEGMENT_MISSING,
    LOG_DAMAGED,
    LOG_GAP,
    LOG_METADATA_MISMATCH,
    LOG_METADATA_MISSING,
    LOG_ENDS_EARLY,
)

_USUAL_DIRECTORY = "/var/lib/etcd"
_SNAPSHOTS = f"{REPAIR_SNAPSHOTS}/"
_MOUNT_PATH = re.compile(r"""mountPath["']?: *["']?([^\s"',}]+)""")
_STOP_FIRST = "to check the files, stop etcd and run `sudo backstay doctor` again"


@check("database", "the integrity of the database and WAL (only if the member is not accepting requests)")
def database(facts: Facts) -> Iterator[Finding]:
    """Report database corruption as a single finding, followed by any findings about the WAL."""
    stored = facts.stored
    if not isinstance(stored, StoredFacts):
        return
    where = shown(stored.path)
    problem, remedy = stored.problem, advice(errors.FormatInvalid.kind.next_step) if facts.is_of_snapshot else ""
    if isinstance(problem, errors.SourceUnreadable | errors.DirectoryInUse):
        stop = advice(_STOP_FIRST) if isinstance(problem, errors.DirectoryInUse) else ""
        yield CHECK_NOT_RUN.at("database and WAL", str(problem), remedy=stop)
    elif problem is not None and not isinstance(problem, errors.SourceNotFound):
        evidence = (
            problem.what if problem.where == str(stored.path) else str(problem)
        )  # `snapshot verify` reports the details.
        yield DATABASE_DAMAGED.at(where, evidence, remedy=remedy)
    if damage := [finding for finding in stored.findings if finding.severity is Severity.ERROR]:
        more = f"; {len(damage)} problems in total" if len(damage) > 1 else ""
        evidence = f"{damage[0].code}: {damage[0].sentence}{more}"
        yield DATABASE_DAMAGED.at(where, evidence, offset=damage[0].offset, remedy=remedy)
    else:
        # Warnings are omitted for a corrupt database because they result from the corruption. `snapshot verify` lists
        # them.
        relevant = (
            found for found in stored.findings if found.severity is Severity.WARNING or found.code == VALUES_SEALED.code
        )
        yield from (found for found in relevant if found.code != ALARM_INSIDE.code)
    usual = _usual_codes(stored, facts)
    yield from (found for found in stored.log_findings if found.code not in usual)
    is_blank = facts.identity.node_id and stored.log.last == NO_LOG.last and stored.revision in (0, FIRST_REVISION)
    if is_blank and facts.installation is not None and not is_guarded(facts.flags) and not facts.serving_peers:
        yield LOG_EMPTY.at(str(facts.data_dir), "the WAL contains no entries")


def _usual_codes(stored: StoredFacts, facts: Facts) -> set[str]:
    """Return the codes of file-related findings that are expected on this host and should not be reported.

    For example, etcd 3.7 does not read `.snap` files and etcd 3.8 does not write them.
    """
    codes = {DIRECTORY_NO_MEMBER.code} if facts.is_new else set()
    written_by = minor_of(stored.inspection.contents.storage_version) if stored.inspection is not None else None
    if written_by is not None and written_by >= (3, 7):
        codes.add(RAFT_SNAPSHOT_MISSING.code)
    return codes


@check("directories", "the directories that etcd uses")
def directories(facts: Facts) -> Iterator[Finding]:
    """Compare the directories in etcd's flags with the directories on disk."""
    etcd = facts.installation
    # Do not report unmounted directories for a stopped container, because the reason why it stopped is more important.
    if etcd is not None and (facts.etcd_processes or etcd.kind is not InstallationKind.CONTAINER):
        for name in {"data-dir", "wal-dir"}.intersection(etcd.unmounted):
            origin = f"--{name}={etcd.flags[name]}" if name in etcd.flags else f"the default --{name}"
            evidence = f"no host directory is mounted at {origin}"
            yield DATA_UNMOUNTED.at(str(etcd.found_in), evidence, remedy=_advice_to_keep_container(facts))
    if (removed := facts.removed_file) is not None:
        evidence = f"the {removed.role} that etcd has open ({removed.link}) is no longer at its original path"
        yield DATA_REMOVED.at(str(facts.data_dir), evidence)
    elif isinstance(entries := facts.uncovered_entries, range) and entries and _needs_raft_snapshot(facts):
        evidence = f"the WAL starts at entry {entries.stop}, but no .snap file covers the earlier entries"
        yield DATA_REMOVED.at(str(facts.data_dir), evidence)
    if (other := _store_with_the_data(facts)) is not None:
        here = f"is at revision {facts.revision}" if facts.revision else "has no data"
        evidence = f"this directory {here}, but {other.directory} is at revision {other.revision}"
        found = DATA_ELSEWHERE.at(str(facts.data_dir or (facts.server and facts.server.directory)), evidence)
        yield (
            replace(found, severity=Severity.WARNING) if facts.serves else found
        )  # This is only a warning while the cluster is accepting requests.
    if isinstance(facts.stored, StoredFacts) and facts.stored.other_log is not None:
        yield LOG_ELSEWHERE.at(
            str(facts.stored.other_log), "this WAL contains newer entries than the WAL that etcd is currently using"
        )


def _needs_raft_snapshot(facts: Facts) -> bool:
    """Check whether this etcd version reads a `.snap` file at startup. etcd 3.7 does not."""
    running = (status.version for _, status in facts.live.statuses) if facts.live is not None else ()
    minor = minor_of(facts.release) or max(filter(None, map(minor_of, running)), default=None)
    return minor is not None and minor < (3, 7)


def _advice_to_keep_container(facts: Facts) -> str:
    """Return a warning not to replace the container yet. The new container would start without data, and could rejoin
    only if the other members have quorum.

    Return an empty string if they are known to have quorum without this member. No warning is needed either if this
    member has no data to lose or is the only voting member.
    """
    own, *others = state_of(facts).members
    voters = [other for other in others if not other.is_learner]
    if not own.is_running or own.is_learner or facts.is_empty is True or not voters:
        return ""
    missing = [other.name for other in voters if not (other.serves and serve_together(own, other))]
    if 2 * (len(voters) - len(missing)) > len(voters) + 1:
        return ""
    first = f"Check {', '.join(missing)} and replace any member that has lost its data" if missing else "Add a member"
    return advice(
        "do not restart or replace this container yet, because the other members may not have quorum without it. "
        "First run `sudo backstay snapshot save FILE`. {}, making sure that every new member stores its data on a "
        "volume. Fix this container last",
        first,
    )


def _store_with_the_data(facts: Facts) -> OtherStore | None:
    """Return a data directory whose data is newer than the data that etcd is using, or None.

    A restore can bump the revision without adding data, so a higher revision does not show that a restored directory is
    newer. Such a directory is returned only as a last resort, when etcd is empty and there are no backups. No directory
    is returned while this member and others are accepting requests, because they are assumed to have the latest data.
    """
    if _unmounted_store(facts) is not None:
        return None
    is_empty_server = facts.server is not None and facts.installation is None and not facts.server_runs
    revision = 0 if is_empty_server else facts.revision
    if (
        revision is None
        or (facts.installation is None and not is_empty_server)
        or (facts.serves and facts.data_dir is None)
    ):
        return None
    is_last_copy = not facts.serves and revision <= FIRST_REVISION and not facts.own_backups and not facts.repositories
    for other in known(facts.other_stores):
        is_listed = any(member.id in answer.ids for member in other.members for answer in facts.serving_peers)
        may_be_own = _is_own(other, facts) or not other.members
        may_be_new = revision <= FIRST_REVISION or (may_be_own and not _is_restored(facts))
        is_longer = may_be_new and other.revision > max(revision, FIRST_REVISION)
        if (
            is_longer
            and (is_last_copy or not other.is_restored)
            and (not facts.serving_peers or (is_listed and not facts.serves))
        ):
            return other
    return None


def _unmounted_store(facts: Facts) -> OtherStore | None:
    """Find etcd data that the container cannot see: it is at the `--data-dir` path on the host, but that path is not
    mounted in the container. This happens when the operator has restored or moved the data there.
    """
    return next((other for other in known(facts.other_stores) if other.directory == facts.data_dir), None)


def _role_of_other_directory(facts: Facts, proof: Finding) -> Role:
    """Decide whether a second data directory is the cause of an outage or only a risk.

    It is the cause if the cluster is not accepting requests. It is also the cause if etcd is empty and the API server
    is down, because the API server must not be started against an empty etcd.
    """
    is_empty = facts.revision == FIRST_REVISION
    return Role.RISK if facts.serves and not (is_empty and facts.is_api_server_down) else Role.CAUSE


def _is_own(other: OtherStore, facts: Facts) -> bool:
    etcd = facts.installation
    marks = {etcd.name, *(urls_of(etcd.flags, ADVERTISED) or [DEFAULT_PEER_URL])} if etcd is not None else set()
    return facts.server is not None or any(marks & {member.name, *member.peer_urls} for member in other.members)


def _is_restored(facts: Facts) -> bool:
    """Check whether etcd's data was restored from a backup. Each revision normally takes a Raft entry, so only restored
    data can have a revision that is higher than its Raft index.
    """
    if facts.own_answer is not None:
        return facts.own_answer.is_restored
    return isinstance(facts.stored, StoredFacts) and facts.stored.log.last.index < (facts.revision or 0)


@rule(
    Link.HOST,
    "disk-full-and-database-damaged",
    DISK_FULL,
    needs=(DATABASE_DAMAGED,),
    explains=DAMAGE,
    summary=lambda facts: "The etcd data disk is full and the database is corrupt",
)
def full_and_damaged(facts: Facts, proof: Finding) -> Advice:
    """Advise freeing disk space first, because the recovery needs it."""
    task = (
        "free up space on this disk without touching the etcd data directory, then run doctor again for the next step"
    )
    return Decision(task, disk.largest_directories(facts))


@rule(
    Link.MEMBER,
    "database-damaged",
    *DAMAGE,
    summary=lambda facts: (
        "The snapshot is corrupt" if facts.is_of_snapshot else "This member's data is corrupt or missing"
    ),
)
def damaged(facts: Facts, proof: Finding) -> Advice:
    """Recommend restoring the member's data."""
    return recovery.restore(facts)


@rule(
    Link.MEMBER,
    "database-behind",
    DATABASE_BEHIND_SNAPSHOT,
    explains=DAMAGE,
    summary=lambda facts: (
        "etcd panics on every start because its database is older than its WAL, which can happen after a power failure"
    ),
)
def behind(facts: Facts, proof: Finding) -> Advice:
    """Recommend a recovery. The WAL may still contain all the changes that are missing from the database."""
    return recovery.restore(facts)


@rule(Link.MEMBER, "database-damaged", DIRECTORY_PROXY)
def proxy_beside_member(facts: Facts, proof: Finding) -> Advice:
    """Rename the leftover etcd v2 `proxy` directory so that etcd ignores it. It stays inside the data directory, which
    may be a separate file system.
    """
    assert facts.data_dir is not None
    move = Move.aside(facts.data_dir / "proxy", facts.data_dir / "proxy.before-repair")
    return service.repair(facts, proof, "move the leftover etcd v2 files aside", move)


@rule(Link.MEMBER, "database-damaged", LOG_EMPTY)
def log_empty(facts: Facts, proof: Finding) -> Advice:
    """Move the files of an interrupted first start aside so that etcd can initialise again. If backups exist, recommend
    a restore instead.
    """
    if facts.own_backups or facts.repositories or facts.installation is None or facts.data_dir is None:
        return recovery.restore(facts)
    left = filter(None, (facts.data_dir / "member", facts.installation.wal_dir))
    moves = (Move.aside(path, Path(f"{path}.before-repair")) for path in left)
    return service.repair(
        facts, proof, "move aside the files that etcd left behind when its first start was interrupted", *moves
    )


@rule(Link.PROCESS, "wrong-directory", LOG_ELSEWHERE, explains=DAMAGE)
def log_elsewhere(facts: Facts, proof: Finding) -> Advice:
    """Point `--wal-dir` at this member's newest WAL, provided that the directory is accessible from etcd's container."""
    assert isinstance(facts.stored, StoredFacts) and facts.stored.other_log is not None
    log = facts.stored.other_log

    def edit(draft: Draft) -> bool:
        return (
            draft.change({"wal-dir": draft.host_path(log)})
            and "wal-dir" not in draft.etcd.unmounted
            and draft.etcd.wal_dir == log
        )

    return service.repair(facts, proof, f"use the WAL in {log}", edit=edit)


@rule(
    Link.PROCESS,
    "wrong-directory",
    DATA_ELSEWHERE,
    role=_role_of_other_directory,
    explains=(*DAMAGE, DATA_UNMOUNTED, DIRECTORY_NO_MEMBER),
)
def elsewhere(facts: Facts, proof: Finding) -> Advice:
    """Return a repair that switches etcd to the other data directory that was found. It is offered only if the current
    directory has no keys and no newer data is known to exist.
    """
    other = _store_with_the_data(facts)
    assert other is not None
    is_own = _is_own(other, facts)
    # If the other data directory may be out of date, recommend `backstay recover`, which compares that directory with
    # the backups.
    saved = [last.state.revision for last in facts.last_backups]
    is_unproven = (
        bool(known(facts.breaks)) or max(saved, default=0) > other.revision or (facts.repositories and not saved)
    )
    if is_unproven and facts.is_recoverable:
        return recovery.restore(facts)
    is_newest = not is_unproven and all((backup.revision or 0) <= other.revision for backup in facts.own_backups)
    is_only = sum(not store.is_restored for store in known(facts.other_stores)) <= 1
    if (facts.revision or 0) > FIRST_REVISION or not (is_own and is_newest and is_only):
        return Decision(proof.remedy, suggest(OWN, "sudo backstay keys {} --count", other.directory))
    title = f"use the data in {other.directory}"
    if facts.server is not None:
        return _point_server_to(other.directory, facts, title) or service.by_hand(facts, proof)
    return service.repair(
        facts, proof, title, edit=lambda draft: _point_to(other.directory, draft), keys_from=other.directory
    )


@rule(Link.PROCESS, "wrong-directory", DATA_UNMOUNTED)
def data_unmounted(facts: Facts, proof: Finding) -> Advice:
    """Handle a data directory that is not mounted from the host.

    Changing a setting replaces the container and discards its data, so a member without a backup may be advised to save
    a snapshot first.
    """
    meant = _unmounted_store(facts)
    if meant is not None and not facts.peers and (facts.is_empty is True or not facts.etcd_processes):
        title = f"mount {meant.directory}, the directory specified by --data-dir"
        advice = service.repair(
            facts, proof, title, edit=lambda draft: _mount(meant.directory, draft), keys_from=meant.directory
        )
        return replace(advice, is_requested=True) if isinstance(advice, Repair) else advice
    if facts.serves and facts.newest_backup is None:
        create = suggest(ROUTINE, "sudo mkdir -p {}", _SNAPSHOTS)
        return suggest(
            OWN, "{} && sudo backstay snapshot save {}", create, _SNAPSHOTS, note="do this before the container exits"
        )
    return service.by_hand(facts, proof)


@rule(
    Link.HOST,
    "wrong-directory",
    DATA_REMOVED,
    role=Role.URGENT,
    explains=(*DAMAGE, DATA_ELSEWHERE, DIRECTORY_NO_MEMBER),
)
def data_removed(facts: Facts, proof: Finding) -> Advice:
    """Refer the problem to the operator. The running process may hold the only copy of the data, so it must not be
    restarted until that data has been saved.
    """
    assert facts.data_dir is not None
    if facts.kind is InstallationKind.MANUAL and facts.is_recoverable:
        stop = stop_advice([process.pid for process in facts.etcd_processes], has_lost_files=True)
        return Decision(advice("{}; then run `backstay recover`", stop))
    path = facts.removed_file.link if facts.removed_file is not None else facts.data_dir / "member" / "snap"
    return Decision(proof.remedy, suggest(READ_ONLY, "sudo ls -l {}", path))


def rescue(facts: Facts) -> Repair | None:
    """Return a repair that copies the data out of a container that no longer starts, or `None` if the data is on the
    host or has already been copied.
    """
    etcd = facts.installation
    if etcd is None or not etcd.container or "data-dir" not in etcd.unmounted or facts.etcd_processes:
        return None
    target = HostFiles(facts.root).path(f"/var/lib/{etcd.container}-data")
    inside = str(Path("/", etcd.flags.get("data-dir") or f"{etcd.name}.etcd"))
    copy = CopyFromContainer(etcd.container, inside, target)
    return (
        None
        if file_status.exists(target)
        else Repair("copy the etcd data out of the container, because the data is not stored anywhere else", (copy,))
    )


def _mount(directory: Path, draft: Draft) -> bool:
    """Change the volume that held etcd's data so that it mounts `directory`, without changing any other setting."""
    before, right = draft.etcd, draft.host_path(directory)

    def is_right(etcd: Installation) -> bool:
        is_mounted = set(etcd.unmounted) == set(before.unmounted) - {"data-dir"}
        return is_mounted and (etcd.data_dir, etcd.flags, etcd.paths) == (directory, before.flags, before.paths)

    volumes = _MOUNT_PATH.findall(text_of(before.manifest) or "") if before.manifest is not None else []
    return any(
        draft.substitute(f"mount {right}", whole_path(path), right.replace("\\", r"\\"), is_right)
        for path in volumes
        if path == _USUAL_DIRECTORY or file_status.is_dir(draft.path(path) / "member")
    )


def _point_to(directory: Path, draft: Draft) -> bool:
    """Point etcd at `directory` by correcting either the `--data-dir` flag or the host path of the volume."""

    def is_right(etcd: Installation) -> bool:
        return etcd.data_dir == directory and "data-dir" not in etcd.unmounted

    etcd, right = draft.etcd, draft.host_path(directory)
    wrong = [etcd.flags.get("data-dir", ""), draft.host_path(etcd.data_dir or draft.root)]
    if any(
        draft.substitute(f"write {right}", whole_path(path), right.replace("\\", r"\\"), is_right)
        for path in wrong
        if path
    ):
        return True
    return draft.change({"data-dir": right}) and is_right(draft.etcd)


def _point_server_to(directory: Path, facts: Facts, title: str) -> Repair | None:
    """Return a repair that makes k3s or RKE2 use the etcd data in `directory`.

    The `--data-dir` of k3s and RKE2 is three levels above etcd's data directory.
    """
    server, files = facts.server, HostFiles(facts.root)
    assert server is not None
    wrong, right = files.host_path(server.directory.parent), files.host_path(directory.parents[2])
    if (path := server.configured_in or server.configuration) is None:
        return None
    text = text_of(path) or ""
    text = (
        re.sub(whole_path(wrong), lambda _: right, text)
        if server.configured_in
        else f"{text.rstrip()}\ndata-dir: {json.dumps(right)}\n".lstrip()
    )
    return Repair(title, (WriteFile.of(f"write {right}", path, text), RestartUnit(server.unit)), keys_from=directory)
