"""Check a snapshot's internal consistency, and report settings that a restore would preserve, such as authentication.

`verify` runs each check and lists its findings under the check's name. Each check is a pure function from an
`Inspection` to findings. Corrupt pages, records and entries are already reported by the inspection itself.
"""

from collections.abc import Callable, Iterator

from backstay.errors.findings import Finding, Severity
from backstay.formats import schema
from backstay.snapshot.contents import Contents
from backstay.snapshot.inspect import Inspection, Trailer
from backstay.text.values import hex_id, size_text
lazy from backstay.findings.snapshots import (
    ALARM_INSIDE,
    AUTH_ENABLED,
    BUCKET_MISSING,
    BUCKET_UNKNOWN,
    COMPACTION_AHEAD,
    COMPACTION_MARKERS,
    COMPACTION_UNFINISHED,
    CONF_STATE_STALE,
    CONSISTENT_INDEX_MISSING,
    DOWNGRADE,
    HOT_COPY,
    LEARNER_STALE,
    LEASE_MISSING,
    MEMBER_ZOMBIE,
    NOT_ETCD,
    REACHABLE_FEW,
    RELEASE_SUSPECT,
    ROOT_STRAY,
    SALVAGED,
    VALUES_SEALED,
)

_SMALL_SHARE = 8
"""A file is suspected of being an inconsistent copy if less than 1/N of its pages are reachable, where N is this value
(see etcd-files, section 8.3).
"""

_FEW_PAGES = 64
"""The minimum number of pages that a file must have for its proportion of reachable pages to be checked."""

_MAX_LISTED = 5
_SUSPICIOUS_RELEASES = ((3, 5, 0), (3, 5, 2))


StoreCheck = Callable[[Inspection], Iterator[Finding]]


def check_schema(inspection: Inspection) -> Iterator[Finding]:
    """Check that the database has exactly the buckets that etcd uses, and that the root bucket contains only buckets."""
    if inspection.root_strays:
        count = len(inspection.root_strays)
        yield ROOT_STRAY.at(
            "root bucket",
            f"non-bucket entries: {count}; first key (hex): {inspection.root_strays[0][:24].hex()}",
        )
    for name in schema.BUCKETS:
        if name not in inspection.buckets:
            kind = NOT_ETCD if name in (schema.KEY, schema.META) else BUCKET_MISSING
            yield kind.at(f"bucket {name.decode()}", "the bucket does not exist")
    unknown = [name for name in inspection.buckets if name not in schema.BUCKETS] + list(inspection.nested_buckets)
    for name in unknown[:_MAX_LISTED]:
        yield BUCKET_UNKNOWN.at(
            f"bucket {_text(name)}", f"no etcd version uses this bucket; entries: {inspection.buckets.get(name, 0)}"
        )
    if len(unknown) > _MAX_LISTED:
        yield BUCKET_UNKNOWN.at(
            "root bucket", f"additional buckets that no etcd version uses: {len(unknown) - _MAX_LISTED}"
        )


def check_compaction(inspection: Inspection) -> Iterator[Finding]:
    """Check that the compaction markers are consistent with each other and with the newest record."""
    scheduled, finished = inspection.contents.scheduled_compact, inspection.contents.finished_compact
    if finished is not None and finished > (scheduled or 0):
        yield COMPACTION_MARKERS.at(
            "bucket meta",
            f"the last finished compaction (revision {finished}) is ahead of the last scheduled compaction "
            f"(revision {scheduled or 0})",
        )
    elif scheduled is not None and scheduled > (finished or 0):
        yield COMPACTION_UNFINISHED.at(
            "bucket meta",
            f"a compaction to revision {scheduled} was scheduled, but the last finished compaction is at revision "
            f"{finished or 0}",
        )
    last = inspection.records.last_revision
    if inspection.compact_revision > max(last, 1):
        yield COMPACTION_AHEAD.at(
            "bucket meta",
            f"the database was compacted at revision {inspection.compact_revision}, but its newest record is at "
            f"revision {last}",
        )


def check_leases(inspection: Inspection) -> Iterator[Finding]:
    """Check that no key is attached to a lease that does not exist."""
    missing = sorted(inspection.attached_leases - inspection.contents.leases.keys())
    if missing:
        yield LEASE_MISSING.at(
            "bucket lease",
            "keys are attached to leases that do not exist: "
            + _listed([f"{lease & (1 << 64) - 1:016x}" for lease in missing]),
        )


def check_membership(inspection: Inspection) -> Iterator[Finding]:
    """Check that the member list, the list of removed members and the Raft configuration are consistent."""
    contents = inspection.contents
    members = {member.id: member for member in contents.members}
    zombies = sorted(members.keys() & set(contents.removed_members))
    if zombies:
        yield MEMBER_ZOMBIE.at(
            "bucket members",
            "listed as both active and removed: " + _listed([hex_id(member_id) for member_id in zombies]),
        )
    state = contents.conf_state
    if state is None:
        return
    named = set(state.voters) | set(state.learners)
    if named != members.keys():
        yield CONF_STATE_STALE.at(
            "bucket meta, confState",
            f"the Raft configuration lists members {_listed([hex_id(member_id) for member_id in sorted(named)])}, but "
            f"the `members` bucket lists {_listed([hex_id(member) for member in sorted(members)])}",
        )
    stale = [hex_id(voter) for voter in state.voters if voter in members and members[voter].is_learner]
    if stale:
        yield LEARNER_STALE.at("bucket members", "voting members that are listed as learners: " + _listed(stale))


def check_alarms(inspection: Inspection) -> Iterator[Finding]:
    """Check that no alarm is active."""
    for alarm in inspection.contents.alarms[:_MAX_LISTED]:
        known = alarm.kind in schema.AlarmType.__members__.values()
        name = schema.AlarmType(alarm.kind).name if known else f"number {alarm.kind}"
        yield ALARM_INSIDE.at("bucket alarm", f"alarm {name} is active on member {hex_id(alarm.member_id)}")


def check_applied_index(inspection: Inspection) -> Iterator[Finding]:
    """Check that the file contains the consistent index, which is the index of the last WAL entry that etcd applied."""
    if not inspection.contents.consistent_index and inspection.records.record_count:
        evidence = "the index does not exist" if inspection.contents.consistent_index is None else "the index is 0"
        yield CONSISTENT_INDEX_MISSING.at("bucket meta, consistent_index", evidence)


def check_reachability(inspection: Inspection) -> Iterator[Finding]:
    """Check whether a file without a SHA-256 trailer appears to have been copied while etcd was writing to it.

    Such a copy is recognised by characteristic kinds of corruption. If the file is not in a data directory, a very
    small proportion of reachable pages is also reported.
    """
    reachable, total = inspection.reachable_pages, inspection.page_count
    if inspection.trailer not in (Trailer.MISSING, Trailer.NOT_DUE):
        # The trailer shows that this is a snapshot rather than a copy of a live file, so it is normal if few of its
        # pages are in use.
        return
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
            "the file does not end with a SHA-256 checksum and appears to have been copied while etcd was running: "
            f"{', '.join(signs)}{longer}",
        )


_TORN_CODES = frozenset(
    ("revision-gap", "bbolt-page-damaged", "bbolt-page-shared", "bbolt-key-order", "revision-key-invalid")
)


def check_carried(inspection: Inspection) -> Iterator[Finding]:
    """Report easily overlooked settings that a restore preserves, such as enabled authentication."""
    if inspection.contents.auth_enabled:
        yield AUTH_ENABLED.at("bucket auth", f"authentication is enabled; users: {inspection.contents.user_count}")
    if inspection.contents.sealed_with:
        yield VALUES_SEALED.at(
            "bucket meta", f"the values are encrypted with these keys: {', '.join(inspection.contents.sealed_with)}"
        )
    # Report that the database was salvaged only if nothing has been written to it since then.
    if inspection.contents.salvaged_at == inspection.current_revision:
        yield SALVAGED.at(
            "bucket meta", f"salvaged from a corrupt file; latest revision: {inspection.contents.salvaged_at}"
        )
    if inspection.contents.downgrade_target:
        yield DOWNGRADE.at(
            "bucket cluster", f"the cluster was being downgraded to {inspection.contents.downgrade_target}"
        )


def check_release(inspection: Inspection, etcd_version: str = "") -> Iterator[Finding]:
    """Check that the file was not written by an etcd release that can lose writes. If `etcd_version` is not given, the
    release is inferred from the contents.
    """
    if etcd_version:
        parts = tuple(int(part) for part in etcd_version.removeprefix("v").split(".")[:3] if part.isdigit())
        first, last = _SUSPICIOUS_RELEASES
        if len(parts) == 3 and first <= parts <= last:
            yield RELEASE_SUSPECT.at(
                "file", f"the file was written by etcd {etcd_version}, which can lose writes in a crash"
            )
    elif _looks_like_an_early_3_5(inspection.contents):
        yield RELEASE_SUSPECT.at(
            "bucket members",
            "the file appears to come from an early etcd 3.5 release, because its cluster version is 3.5 and its "
            "members have no client URLs",
        )


def _looks_like_an_early_3_5(contents: Contents) -> bool:
    # etcd 3.5.1 stores a member's client URLs only in the v2 store, whereas 3.4 and later 3.5 releases also store them
    # in the database.
    published = [member for member in contents.members if member.name]
    return contents.cluster_version.startswith("3.5.") and any(not member.client_urls for member in published)


def _listed(texts: list[str]) -> str:
    if not texts:
        return "none"
    more = f" and {len(texts) - _MAX_LISTED} more" if len(texts) > _MAX_LISTED else ""
    return ", ".join(texts[:_MAX_LISTED]) + more


def _text(name: bytes) -> str:
    return name[:40].decode("utf-8", "backslashreplace")
