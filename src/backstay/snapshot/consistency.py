"""Checks whether the parts of a snapshot are consistent, and reports what a restore would keep, such as authentication.

`verify` calls each check and shows its findings under the name of the check. Checks are pure functions from an `Inspection` to
findings. The inspection itself already reports damaged pages, records and entries.
"""

from collections.abc import Callable, Iterator

from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.formats import schema
from backstay.snapshot.contents import Contents
from backstay.snapshot.inspect import Inspection, Trailer
from backstay.text.values import hex_id, size_text

_SMALL_SHARE = 8
"""If less than an eighth of the pages is reachable, the file is suspicious (etcd-files section 8.3)."""

_FEW_PAGES = 64
"""The share of reachable pages is checked only in files with at least this many pages."""

_MAX_LISTED = 5
_SUSPICIOUS_RELEASES = ((3, 5, 0), (3, 5, 2))

BUCKET_MISSING = findings.declare(
    "bucket-missing",
    Severity.WARNING,
    "The file lacks a bucket (a table in the database) that every etcd since 3.4 creates at its first start. etcd will create "
    "an empty one, but data may be missing.",
    "find out which program wrote this file, or use another copy of it",
)
NOT_ETCD = findings.declare(
    "not-an-etcd-store",
    Severity.ERROR,
    "The file is a bbolt database, but one of etcd's buckets (tables) `key` and `meta` is missing. The file is damaged, or etcd "
    "did not write it.",
    "specify a snapshot of etcd; if this file was one, use another copy of it",
)
BUCKET_UNKNOWN = findings.declare(
    "bucket-unknown",
    Severity.NOTE,
    "The file has a bucket (a table in the database) that no release of etcd uses. etcd ignores the bucket, and does not "
    "delete it.",
    "nothing to do if you know which program created the bucket; otherwise compare this file with another backup",
)
ROOT_STRAY = findings.declare(
    "root-stray",
    Severity.ERROR,
    "The top level of the database has entries that are not buckets (tables). This is typical for a file that was copied while "
    "etcd was writing to it.",
    "do not restore this file; save a new one with `backstay snapshot save FILE`, or copy the database while etcd is stopped",
)
HOT_COPY = findings.declare(
    "hot-copy-suspected",
    Severity.ERROR,
    "The file has no SHA-256, and its damage is typical for a database that was copied while etcd was writing to it.",
    "do not restore this file; save a new one with `backstay snapshot save FILE`, or copy the database while etcd is stopped",
)
REACHABLE_FEW = findings.declare(
    "reachable-few",
    Severity.WARNING,
    "Only a small part of the file is in use. This is normal after a compaction has removed many deleted or overwritten "
    "values. But it can also mean that the file was copied while etcd was writing to it.",
    "check with `backstay snapshot status FILE` that the revision and the number of keys are plausible. After a compaction, "
    "`backstay defragment` makes etcd's database smaller",
)
COMPACTION_MARKERS = findings.declare(
    "compaction-markers-inverted",
    Severity.ERROR,
    "According to the file, etcd finished a compaction that it had never scheduled. The file is damaged.",
    "use another copy of this file, or another backup",
)
COMPACTION_UNFINISHED = findings.declare(
    "compaction-unfinished",
    Severity.NOTE,
    "etcd was compacting the database when the file was saved. etcd finishes the compaction at its next start. Revisions "
    "below the compact revision cannot be read.",
    "nothing to do",
)
COMPACTION_AHEAD = findings.declare(
    "compaction-ahead",
    Severity.NOTE,
    "The compact revision is higher than the revision of the newest record. This happens if the newest changes were "
    "deletions: the compaction removed their records.",
    "usually nothing to do: etcd continues from the compact revision. If backstay also reports `compaction-unfinished`, start "
    "this data only with a current patch release of etcd (at least 3.4.32 in 3.4, and 3.5.14 in 3.5): older releases continue "
    "from a lower revision",
)
LEASE_MISSING = findings.declare(
    "lease-missing",
    Severity.WARNING,
    "Keys belong to a lease that does not exist, so these keys never expire.",
    "restore with `backstay snapshot restore FILE`, which creates the missing leases again; etcd's own tools do not",
)
CONF_STATE_STALE = findings.declare(
    "conf-state-stale",
    Severity.NOTE,
    "The file has two lists of members, one from etcd and one from raft. Raft's list is from an earlier cluster, which is normal "
    "after a restore with etcd's tools.",
    "nothing to do: etcd accepts this, and a restore with backstay writes new lists",
)
LEARNER_STALE = findings.declare(
    "learner-stale",
    Severity.WARNING,
    "The file lists a voting member as a learner, because etcd 3.5.1 to 3.5.19 did not store the promotion of "
    "learners. etcd 3.6 may refuse to start.",
    "nothing to do for a restore, which writes a new list of members; upgrade a running cluster to 3.5.26 or newer before "
    "you upgrade it to 3.6",
)
MEMBER_ZOMBIE = findings.declare(
    "member-zombie",
    Severity.WARNING,
    "The file lists the same member as active and as removed.",
    "nothing to do for a restore, which writes a new list of members; upgrade a running cluster to 3.5.26 or newer, which "
    "repairs the list",
)
ALARM_INSIDE = findings.declare(
    "alarm-inside",
    Severity.WARNING,
    "The file contains an active alarm: an etcd that starts with this alarm refuses writes.",
    "`recover` clears the alarm. With other commands, restore with `--clear-alarms`, or run `backstay ctl alarm disarm` after the "
    "start; then fix the cause of the alarm",
)
AUTH_ENABLED = findings.declare(
    "auth-enabled",
    Severity.NOTE,
    "Authentication is on: the restored cluster has the users and passwords from the time of the backup.",
    "keep the password of the etcd user `root` together with the backup",
)
CONSISTENT_INDEX_MISSING = findings.declare(
    "consistent-index-missing",
    Severity.WARNING,
    "The file does not contain the index of the last raft entry that etcd applied, so etcd would apply the entries of its "
    "write-ahead log a second time.",
    "restore the file with `backstay snapshot restore FILE`, which writes a new index; do not copy the file into a data directory",
)
DOWNGRADE = findings.declare(
    "downgrade-under-way",
    Severity.NOTE,
    "The cluster was being downgraded when the snapshot was saved.",
    "nothing to do if you restore with backstay, which cancels the downgrade; on a running cluster, finish or cancel the "
    "downgrade",
)
RELEASE_SUSPECT = findings.declare(
    "release-suspect",
    Severity.NOTE,
    "etcd 3.5.0 to 3.5.2 can lose writes on one member in a crash. A check of this file alone cannot detect such a loss.",
    "upgrade etcd. If the cluster still runs, check that all members have the same data before you restore this file: run `sudo "
    "backstay doctor` on the host of a member",
)

VALUES_SEALED = findings.declare(
    "values-sealed",
    Severity.NOTE,
    "`backstay serve --encryption-config` encrypted the values in this snapshot. You can restore the snapshot without the "
    "encryption keys, but you need these keys to read the values.",
    "keep the encryption keys as long as you keep this snapshot. To read a value, run `backstay get SOURCE KEY "
    "--encryption-config FILE`",
)
SALVAGED = findings.declare(
    "snapshot-salvaged",
    Severity.WARNING,
    "`backstay snapshot salvage` made this file from the readable parts of a damaged file. The result is consistent, but data may "
    "be missing.",
    "use a backup that passes `backstay snapshot verify BACKUP` without this warning; if there is none, check the content: "
    "`backstay keys FILE`, `backstay kube get FILE pods -A`",
)

StoreCheck = Callable[[Inspection], Iterator[Finding]]


def check_schema(inspection: Inspection) -> Iterator[Finding]:
    """Check that all buckets belong to etcd, and that the root bucket has no entries except buckets."""
    if inspection.root_strays:
        count = len(inspection.root_strays)
        yield ROOT_STRAY.at(
            "root bucket",
            f"entries that are not buckets: {count}; key of the first, in hex: {inspection.root_strays[0][:24].hex()}",
        )
    for name in schema.BUCKETS:
        if name not in inspection.buckets:
            kind = NOT_ETCD if name in (schema.KEY, schema.META) else BUCKET_MISSING
            yield kind.at(f"bucket {name.decode()}", "the bucket does not exist")
    unknown = [name for name in inspection.buckets if name not in schema.BUCKETS] + list(inspection.nested_buckets)
    for name in unknown[:_MAX_LISTED]:
        yield BUCKET_UNKNOWN.at(
            f"bucket {_text(name)}", f"no release of etcd uses this bucket; entries: {inspection.buckets.get(name, 0)}"
        )
    if len(unknown) > _MAX_LISTED:
        yield BUCKET_UNKNOWN.at(
            "root bucket", f"more buckets that no release of etcd uses: {len(unknown) - _MAX_LISTED}"
        )


def check_compaction(inspection: Inspection) -> Iterator[Finding]:
    """Check that the compaction markers are consistent with each other and with the newest record."""
    scheduled, finished = inspection.contents.scheduled_compact, inspection.contents.finished_compact
    if finished is not None and finished > (scheduled or 0):
        yield COMPACTION_MARKERS.at(
            "bucket meta", f"compaction finished at revision {finished}, but scheduled only up to {scheduled or 0}"
        )
    elif scheduled is not None and scheduled > (finished or 0):
        yield COMPACTION_UNFINISHED.at(
            "bucket meta", f"compaction scheduled at revision {scheduled}, but finished only up to {finished or 0}"
        )
    last = inspection.records.last_revision
    if inspection.compact_revision > max(last, 1):
        yield COMPACTION_AHEAD.at(
            "bucket meta",
            f"compacted at revision {inspection.compact_revision}, but the newest record has revision {last}",
        )


def check_leases(inspection: Inspection) -> Iterator[Finding]:
    """Check that no key is attached to a lease that does not exist."""
    missing = sorted(inspection.attached_leases - inspection.contents.leases.keys())
    if missing:
        yield LEASE_MISSING.at(
            "bucket lease",
            "keys have leases that do not exist: " + _listed([f"{lease & (1 << 64) - 1:016x}" for lease in missing]),
        )


def check_membership(inspection: Inspection) -> Iterator[Finding]:
    """Check that the list of members, the list of removed members and raft's configuration agree."""
    contents = inspection.contents
    members = {member.id: member for member in contents.members}
    zombies = sorted(members.keys() & set(contents.removed_members))
    if zombies:
        yield MEMBER_ZOMBIE.at(
            "bucket members",
            "listed as active and as removed: " + _listed([hex_id(member_id) for member_id in zombies]),
        )
    state = contents.conf_state
    if state is None:
        return
    named = set(state.voters) | set(state.learners)
    if named != members.keys():
        yield CONF_STATE_STALE.at(
            "bucket meta, confState",
            f"raft's list has the members {_listed([hex_id(member_id) for member_id in sorted(named)])}; "
            f"the bucket `members` has {_listed([hex_id(member) for member in sorted(members)])}",
        )
    stale = [hex_id(voter) for voter in state.voters if voter in members and members[voter].is_learner]
    if stale:
        yield LEARNER_STALE.at("bucket members", "voting members that are listed as learners: " + _listed(stale))


def check_alarms(inspection: Inspection) -> Iterator[Finding]:
    """Check that no alarm is raised."""
    for alarm in inspection.contents.alarms[:_MAX_LISTED]:
        known = alarm.kind in schema.AlarmType.__members__.values()
        name = schema.AlarmType(alarm.kind).name if known else f"number {alarm.kind}"
        yield ALARM_INSIDE.at("bucket alarm", f"the alarm {name} of member {hex_id(alarm.member_id)} is active")


def check_applied_index(inspection: Inspection) -> Iterator[Finding]:
    """Check that the file contains the index of the last log entry that etcd applied."""
    if not inspection.contents.consistent_index and inspection.records.record_count:
        evidence = "the index does not exist" if inspection.contents.consistent_index is None else "the index is 0"
        yield CONSISTENT_INDEX_MISSING.at("bucket meta, consistent_index", evidence)


def check_reachability(inspection: Inspection) -> Iterator[Finding]:
    """Check that most of the file is in use, and that the file was not copied while etcd was writing to it."""
    reachable, total = inspection.reachable_pages, inspection.page_count
    if inspection.trailer not in (Trailer.MISSING, Trailer.NOT_DUE):
        return  # A streamed snapshot cannot be a torn copy, even if few of its pages are in use.
    if inspection.trailer is Trailer.MISSING and total >= _FEW_PAGES and reachable * _SMALL_SHARE < total:
        yield REACHABLE_FEW.at("file", f"{reachable} of {total} pages are in use")
    signs = sorted(
        {
            finding.code
            for finding in inspection.findings
            if finding.severity is Severity.ERROR and finding.code in _TORN_CODES
        }
    )
    if inspection.root_strays:
        signs.insert(0, ROOT_STRAY.code)
    if signs:
        beyond = inspection.content_size - inspection.data_size
        longer = f"; {size_text(beyond)} of data follow the last page" if beyond > 0 else ""
        yield HOT_COPY.at(
            "file",
            f"no SHA-256 at the end, and damage as in a copy of a running etcd's database: {', '.join(signs)}{longer}",
        )


_TORN_CODES = frozenset(
    ("revision-gap", "bbolt-page-damaged", "bbolt-page-shared", "bbolt-key-order", "revision-key-invalid")
)


def check_carried(inspection: Inspection) -> Iterator[Finding]:
    """Report the settings that a restore keeps, and that users often forget."""
    if inspection.contents.auth_enabled:
        yield AUTH_ENABLED.at("bucket auth", f"authentication is on; users: {inspection.contents.user_count}")
    if inspection.contents.sealed_with:
        yield VALUES_SEALED.at(
            "bucket meta", f"the values are encrypted with these keys: {', '.join(inspection.contents.sealed_with)}"
        )
    if inspection.contents.salvaged_at == inspection.current_revision:  # otherwise the store has newer writes
        yield SALVAGED.at(
            "bucket meta", f"salvaged from a damaged file; newest revision: {inspection.contents.salvaged_at}"
        )
    if inspection.contents.downgrade_target:
        yield DOWNGRADE.at(
            "bucket cluster", f"the cluster was being downgraded to {inspection.contents.downgrade_target}"
        )


def check_release(inspection: Inspection, etcd_version: str = "") -> Iterator[Finding]:
    """Check that the file is not from a release that can lose writes. Without `etcd_version`, the content shows the release."""
    if etcd_version:
        parts = tuple(int(part) for part in etcd_version.removeprefix("v").split(".")[:3] if part.isdigit())
        first, last = _SUSPICIOUS_RELEASES
        if len(parts) == 3 and first <= parts <= last:
            yield RELEASE_SUSPECT.at(
                "file", f"etcd {etcd_version} wrote the file; this release can lose writes in a crash"
            )
    elif _looks_like_an_early_3_5(inspection.contents):
        yield RELEASE_SUSPECT.at(
            "bucket members",
            "cluster version 3.5, and members have no client URLs: only the first 3.5 releases write such files",
        )


def _looks_like_an_early_3_5(contents: Contents) -> bool:
    # etcd 3.5.1 stores a member's client URLs only in its v2 store. etcd 3.4 and newer 3.5 releases also use the database.
    published = [member for member in contents.members if member.name]
    return contents.cluster_version.startswith("3.5.") and any(not member.client_urls for member in published)


def _listed(texts: list[str]) -> str:
    if not texts:
        return "none"
    more = f" and {len(texts) - _MAX_LISTED} more" if len(texts) > _MAX_LISTED else ""
    return ", ".join(texts[:_MAX_LISTED]) + more


def _text(name: bytes) -> str:
    return name[:40].decode("utf-8", "backslashreplace")
