"""Verifies a snapshot up to a given level. Each level includes the previous ones.

    listed      the file exists and is readable
    intact      the file is complete, both meta pages are valid, and the page layout and key order are correct
    authentic   the SHA-256 checksum that was appended when the snapshot was saved is correct
    coherent    the file is an etcd database, all records are valid and in order, no revision is missing, and
                compaction markers, leases, members and alarms are consistent
    rebuilt     a new database built from the contents has the same hashes (etcd's HASH and HashKV)

The next level, `drilled`, requires a running server and is implemented elsewhere. The requested checks, except the
rebuild, run even if earlier ones fail, so that the report is complete. The level reached is the one below the lowest
level with a failed check.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from backstay.errors import FormatError
from backstay.errors.findings import Finding, Severity
from backstay.snapshot.verification_level import Level
from backstay.telemetry import Progress, SilentProgress
from backstay.text.values import compaction_text, size_text
lazy from backstay.findings.snapshots import REBUILD_DIFFERS, SIZE_ODD, TRAILER_MISSING, TRAILER_WRONG
lazy from backstay.formats import schema
lazy from backstay.formats.hashkv import CURRENT_RULE, HashFeed
lazy from backstay.formats.record_scan import KeyspaceSurvey
lazy from backstay.snapshot import consistency
lazy from backstay.snapshot.inspect import Inspection, Trailer, inspect
lazy from backstay.snapshot.opened import OpenedStore
lazy from backstay.snapshot.rebuild import rebuild


@dataclass(frozen=True, slots=True)
class Check:
    """The result of one check: its level, what it examined, and its findings."""

    level: Level
    name: str
    looked_at: str
    findings: tuple[Finding, ...]
    is_possible: bool = True
    """False if the check could not be performed, for example because there was nothing to compare against. In that case
    the check's verification level is not reached.
    """


@dataclass(frozen=True, slots=True)
class Verification:
    """The result of verifying a snapshot with `verify`."""

    wanted: Level
    reached: Level
    checks: tuple[Check, ...]
    inspection: Inspection

    @property
    def findings(self) -> tuple[Finding, ...]:
        """The findings of all checks, in the order in which the checks ran."""
        return tuple(finding for check in self.checks for finding in check.findings)


def verify(
    store: OpenedStore,
    level: Level = Level.COHERENT,
    *,
    etcd_version: str = "",
    progress: Progress | None = None,
) -> Verification:
    """Verify an open etcd database up to `level`. `etcd_version` is the etcd release that wrote the database, or empty
    if unknown.
    """
    progress = progress or SilentProgress()
    inspection = inspect(
        store,
        with_trailer=level >= Level.AUTHENTIC,
        with_hash_kv=CURRENT_RULE if level >= Level.REBUILT else None,
        progress=progress,
    )
    checks = judge(inspection, level, etcd_version=etcd_version, opening=store.findings)
    if level >= Level.REBUILT:
        checks.append(_rebuilt(store, inspection, progress))
    return Verification(level, reached(checks, level), tuple(checks), inspection)


def judge(
    inspection: Inspection, level: Level, *, etcd_version: str = "", opening: Iterable[Finding] = ()
) -> list[Check]:
    """Run the checks up to the verification level `level`, using only the results in `inspection`. Checks at the
    `rebuilt` level and above need more than these results and are not run here.
    """
    checks = [Check(Level.LISTED, "readable", f"{size_text(inspection.file_size)}", ())]
    if level >= Level.INTACT:
        checks += _intact(inspection)
        noticed = tuple(opening)
        if noticed or inspection.trailer is Trailer.NOT_DUE:
            checks.append(Check(Level.INTACT, "log", "entry checksums and order", noticed))
    if level >= Level.AUTHENTIC:
        checks.append(_authentic(inspection))
    if level >= Level.COHERENT:
        checks += _coherent(inspection, etcd_version)
    return checks


def reached(checks: Iterable[Check], wanted: Level) -> Level:
    """Return the verification level just below the lowest failed check, or `wanted` if no check failed. A check that
    could not be performed is treated as failed.
    """
    failed = [check.level for check in checks if not check.is_possible or _has_error(check.findings)]
    return Level(min([wanted, *(level - 1 for level in failed)]))


def _intact(inspection: Inspection) -> Iterator[Check]:
    structure = inspection.structure_findings
    metas = [finding for finding in structure if finding.code == "bbolt-meta-invalid"]
    sizes = [finding for finding in structure if finding.code == "bbolt-truncated"]
    rest = [finding for finding in structure if finding not in metas and finding not in sizes]
    beyond = inspection.content_size - inspection.data_size
    if beyond > 0 and inspection.trailer not in (Trailer.MISSING, Trailer.NOT_DUE):
        sizes.append(SIZE_ODD.at("file", f"bytes between the last page and the SHA-256: {beyond}"))
    yield Check(Level.INTACT, "size", f"{inspection.content_size} of {inspection.data_size} bytes", tuple(sizes))
    yield Check(Level.INTACT, "meta pages", f"both, page size {inspection.page_size}", tuple(metas))
    pages = f"{inspection.reachable_pages} of {inspection.page_count} pages in use, buckets: {len(inspection.buckets)}"
    yield Check(Level.INTACT, "structure", pages, tuple(rest))


def _authentic(inspection: Inspection) -> Check:
    is_possible = inspection.trailer in (Trailer.RIGHT, Trailer.WRONG)
    looked_at = f"SHA-256 of {size_text(inspection.content_size)}" if is_possible else "no SHA-256 checksum"
    if inspection.trailer is Trailer.NOT_DUE:
        looked_at = "a data directory has no SHA-256 checksum"
    found: tuple[Finding, ...] = ()
    if inspection.trailer is Trailer.WRONG:
        found = (
            TRAILER_WRONG.at(
                "file", "the trailing SHA-256 checksum does not match the content", offset=inspection.content_size
            ),
        )
    elif inspection.trailer is Trailer.MISSING:
        found = (
            TRAILER_MISSING.at("file", f"the file ({inspection.file_size} bytes) has no trailing SHA-256 checksum"),
        )
    return Check(Level.AUTHENTIC, "trailer", looked_at, found, is_possible)


def _coherent(inspection: Inspection, etcd_version: str) -> Iterator[Check]:
    records, contents = inspection.records, inspection.contents
    gaps = tuple(finding for finding in inspection.record_findings if finding.code == "revision-gap")
    others = tuple(finding for finding in inspection.record_findings if finding.code != "revision-gap")
    first = max(inspection.compact_revision, 1) + 1
    dense = f"revisions {first} to {records.last_revision}" if records.last_revision >= first else "none to check"
    entries = inspection.element_count - inspection.buckets.get(schema.KEY, 0)

    def check(name: str, looked_at: str, made: consistency.StoreCheck) -> Check:
        return Check(Level.COHERENT, name, looked_at, tuple(made(inspection)))

    yield check("schema", f"buckets: {len(inspection.buckets)}", consistency.check_schema)
    yield Check(
        Level.COHERENT, "records", f"records: {records.record_count}, existing keys: {records.key_count}", others
    )
    yield Check(Level.COHERENT, "density", dense, gaps)
    yield Check(Level.COHERENT, "entries", f"entries in other buckets: {entries}", tuple(contents.findings))
    yield check("compaction", compaction_text(inspection.compact_revision), consistency.check_compaction)
    yield check(
        "leases",
        f"leases: {len(contents.leases)}, with keys: {len(inspection.attached_leases)}",
        consistency.check_leases,
    )
    voters = len(contents.conf_state.voters) if contents.conf_state else "none"
    yield check("membership", f"members: {len(contents.members)}, voters: {voters}", consistency.check_membership)
    yield check("alarms", f"alarms: {len(contents.alarms)}", consistency.check_alarms)
    yield check("applied index", f"index {contents.consistent_index}", consistency.check_applied_index)
    share = f"{inspection.reachable_pages} of {inspection.page_count} pages in use"
    yield check("torn copy", share, consistency.check_reachability)
    yield check("carried along", "authentication, downgrade", consistency.check_carried)
    release = etcd_version or "inferred from the file"
    yield check("release", release, lambda inspected: consistency.check_release(inspected, etcd_version))


def _rebuilt(store: OpenedStore, inspection: Inspection, progress: Progress) -> Check:
    if store.tail is not None:
        return Check(
            Level.REBUILT,
            "rebuild",
            "skipped because the WAL has newer entries than the database",
            (),
            is_possible=False,
        )
    if inspection.hash_kv is None or inspection.root_strays or inspection.nested_buckets:
        return Check(Level.REBUILT, "rebuild", "skipped because the content is corrupt", (), is_possible=False)
    # Scan the source database again. The rebuilt records must have the same HashKV as in the first pass.
    survey = KeyspaceSurvey(inspection.compact_revision)
    try:
        _feed_survey(store, survey)
        feed = HashFeed(inspection.current_revision, inspection.compact_revision, survey.kept, CURRENT_RULE)
        rebuilt = rebuild(store.database, feed, progress)
    except FormatError as problem:
        finding = REBUILD_DIFFERS.at("file", str(problem))
        return Check(Level.REBUILT, "rebuild", "failed", (finding,))
    found = [
        REBUILD_DIFFERS.at(subject, f"{got} in the new database but {wanted} in the verified file")
        for subject, got, wanted in (
            ("HASH", rebuilt.hash, inspection.hash),
            ("elements", rebuilt.element_count, inspection.element_count),
            ("HashKV", rebuilt.hash_kv, inspection.hash_kv),
        )
        if got != wanted
    ]
    return Check(Level.REBUILT, "rebuild", f"{rebuilt.page_count} pages, HASH and HashKV compared", tuple(found))


def _feed_survey(store: OpenedStore, survey: KeyspaceSurvey) -> None:
    bucket = store.database.bucket(schema.KEY)
    for leaf in bucket.leaves() if bucket is not None else ():
        data, spans, _ = leaf.load()
        survey.feed(data, spans)
    survey.finish()


def _has_error(found: Iterable[Finding]) -> bool:
    return any(finding.severity is Severity.ERROR for finding in found)
