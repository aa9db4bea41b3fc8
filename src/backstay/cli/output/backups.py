"""Formats backups as text rows and as structured data with stable field names for JSON and YAML output."""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from functools import partial
from string import Formatter

from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import Cell, printable
from backstay.cli.output.times import day, moment
from backstay.cli.output.times import time_plain as time_plain
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.text.plural import counted
from backstay.text.values import Revision, compaction_text, size_text
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.repository.archive.timeline import State
lazy from backstay.repository.notes.tags import all_tags
lazy from backstay.repository.notes.verification_results import Fact, PointFact

SEALED = Cell("encrypted", "-")
"""The placeholder for a value that cannot be read without a private key."""

_ENCRYPTED = "encrypted (specify --identity to show)"
_LEVEL_WORDS = {
    "listed": "files exist",
    "intact": "checksums OK",
    "authentic": "decrypted",
    "coherent": "verified",
    "rebuilt": "restore passed",
    "drilled": "drill passed",
}


type Verified = tuple[Fact, PointFact] | None
"""A backup's verification result, as a pair of the stored verification record and the entry for this backup in that
record. None if the backup has never been verified.
"""


def point_plain(
    manifest: Manifest, facts: PointFacts | None, verified: Verified = None, tags: Sequence[str] = ()
) -> dict[str, Plain]:
    """Convert a backup to plain data for JSON and YAML output. `facts` is None if the backup's metadata cannot be
    decrypted, and `tags` are the tags added with `backstay tag`.
    """
    data: dict[str, Plain] = {
        "id": manifest.id,
        "lineage": manifest.lineage,
        "sequence": manifest.sequence,
        "time": time_plain(manifest.time),
        "cluster": manifest.cluster,
        "stored_bytes": manifest.stored_bytes,
        "history": not manifest.is_state_only,
        "runs": [{"class": run.kind.label, "name": run.name, "size": run.size} for run in manifest.runs],
        "verified": verified_plain(verified),
        "parent": None if manifest.parent is None else f"{manifest.parent.lineage}-{manifest.parent.sequence}",
    }
    if facts is None:
        return {**data, "sealed": True, "tags": list(all_tags(manifest, None, tags))}
    whole = not manifest.is_state_only
    return {
        **data,
        "sealed": False,
        "revision": facts.revision,
        "compact_revision": facts.compact_revision,
        "keys": facts.keys,
        "records": facts.records,
        "normalised": facts.normalised,
        "state_digest": facts.state_digest,
        "records_digest": facts.records_digest if whole else None,
        "file": None
        if not whole
        else {
            "size": facts.file.size,
            "page_size": facts.file.page_size,
            "hash": facts.file.hash,
            "pages_sha256": facts.file.pages_sha256,
        },
        "hash_kv": facts.hash_kv.hash if whole else None,
        "source": dict(facts.source),
        "tags": list(all_tags(manifest, facts, tags)),
    }


def verified_plain(verified: Verified) -> dict[str, Plain] | None:
    """Return the level, time, host and software of a verification for JSON and YAML output."""
    if verified is None:
        return None
    fact, point = verified
    return {"level": point.level, "time": time_plain(fact.time), "by": fact.by, "engine": fact.engine}


def level_text(level: str) -> str:
    """Return a short description of a verification level, such as "checksums OK"."""
    return _LEVEL_WORDS.get(level, level)


def verified_cell(verified: Verified, *, has_failed: bool, with_day: bool = False) -> Cell:
    """Return a table cell with the highest verification level that a backup has reached. If a later verification
    failed, the cell shows `FAILED` on a terminal, so that the earlier success does not hide the failure.
    """
    if verified is None:
        return Cell("never", "FAILED" if has_failed else "not yet")
    fact, point = verified
    words = level_text(point.level) + (f" on {day(fact.time)}" if with_day else "")
    return Cell(f"{point.level} {fact.time:%Y-%m-%d}", "FAILED" if has_failed else words)


def summary_rows(manifest: Manifest, facts: PointFacts | None, tags: Sequence[str] = ()) -> list[tuple[str, object]]:
    """Return label and value pairs that summarise a backup, without the hashes and counters that `point_rows` includes."""
    words = all_tags(manifest, facts, tags)
    content = _ENCRYPTED if facts is None else f"{counted(facts.keys, 'key')} at revision {facts.revision}"
    return [
        ("Backup", manifest.id),
        ("Time", Cell(time_plain(manifest.time), moment(manifest.time))),
        ("Cluster", manifest.cluster),
        *([("Tags", ", ".join(words))] if words else []),
        ("Content", content),
        ("Size", size_text(manifest.stored_bytes)),
        *([] if facts is None else [("Source", _source_text(facts.source, in_full=False))]),
    ]


def point_rows(manifest: Manifest, facts: PointFacts | None, tags: Sequence[str] = ()) -> list[tuple[str, object]]:
    """Return label and value pairs that describe a backup in detail."""
    rows: list[tuple[str, object]] = [
        ("Backup", manifest.id),
        ("Time", time_plain(manifest.time)),
        ("Cluster", manifest.cluster),
        ("Needs", f"{len(manifest.runs)} objects, {size_text(manifest.stored_bytes)}"),
    ]
    if manifest.parent is not None:
        rows.append(("Continues", f"{manifest.parent.lineage}-{manifest.parent.sequence}"))
    words = all_tags(manifest, facts, tags)
    if words:
        rows.append(("Tags", ", ".join(words)))
    if facts is None:
        return [*rows, ("Content", _ENCRYPTED)]
    source = ("Source", _source_text(facts.source))
    if manifest.is_state_only:
        return [
            *rows,
            ("Revision", f"{facts.revision} (older revisions are not included in this backup)"),
            ("Keys", facts.keys),
            ("File", f"up to {size_text(facts.file.size)}"),
            source,
        ]
    return [
        *rows,
        ("Revision", f"{facts.revision} ({compaction_text(Revision(facts.compact_revision))})"),
        ("Keys", f"{facts.keys} in {facts.records} records"),
        ("File", f"{size_text(facts.file.size)}, HASH {facts.file.hash:x}"),
        ("HashKV", facts.hash_kv.hash),
        source,
    ]


def state_time(state: State) -> datetime | None:
    """Return the time of a restore point. If its exact time was not recorded, return the closest earlier time that is
    known, or None.
    """
    return state.time or state.since or (state.point.time if state.revision is None else None)


def state_rows(state: State, facts: PointFacts, keys: int | None = None) -> list[tuple[str, object]]:
    """Return label and value pairs that describe a restore point. `facts` is the metadata of the underlying backup, and
    `keys` is None if the keys have not been counted yet.
    """
    point, time = state.point, state_time(state)
    if state.revision is None:
        rows = point_rows(point, facts)
        if time is None or time <= point.time:
            return rows
        later = f"{time_plain(time)}; unchanged since the backup from {time_plain(point.time)}"
        return [(label, later if label == "Time" else value) for label, value in rows]
    origin = "the change archive after" if state.window is not None else "the revision history in"
    return [
        ("Time", _when(state, time_plain)),
        ("Cluster", point.cluster),
        ("Revision", state.revision),
        *([] if keys is None else [("Keys", keys)]),
        ("From", f"{origin} backup {point.id}"),
    ]


def state_summary(state: State, facts: PointFacts, keys: int | None = None) -> list[tuple[str, object]]:
    """Return a shorter version of `state_rows` that omits the backup's sizes and hashes."""
    if state.revision is None and (state_time(state) or state.point.time) <= state.point.time:
        rows = summary_rows(state.point, facts)
    else:
        rows = state_rows(state, facts, keys)
    return [(label, value) for label, value in rows if label not in ("Size", "Needs", "File", "HashKV")]


def state_name(state: State) -> str:
    """Describe a restore point for use in a sentence, such as `the backup from 29 Dec 02:00 UTC` or
    `revision 812 (29 Dec 14:07:11 UTC)`.
    """
    if state.revision is not None:
        return f"revision {state.revision} ({_when(state, partial(moment, seconds=True))})"
    name, time = f"the backup from {moment(state.point.time)}", state_time(state)
    return (
        name if time is None or time <= state.point.time else f"{name} (unchanged until {moment(time, seconds=True)})"
    )


def _when(state: State, written: Callable[[datetime], str]) -> str:
    time = state_time(state)
    when = f"before {written(state.point.time)}" if time is None else written(time)
    if state.since is not None and state.time is None:
        return f"{when} or later"
    if state.since is not None and time is not None and (time - state.since).total_seconds() > 1:
        return f"between {written(state.since)} and {when}"
    return when


def state_plain(state: State, facts: PointFacts, keys: int | None = None) -> dict[str, Plain]:
    """Convert a restore point to plain data for JSON and YAML output. The `point` field describes the underlying backup."""
    time = state_time(state)
    return {
        "point": point_plain(state.point, facts),
        "revision": facts.revision if state.revision is None else state.revision,
        "time": None if time is None else time_plain(time),
        "keys": facts.keys if state.revision is None else keys,
    }


def report_other_clusters(catalogue: Catalogue, cluster: str, reporting: Reporting) -> None:
    """If the repository has no backups of `cluster`, list the clusters that it does contain."""
    if others := catalogue.others_than(cluster):
        reporting.note(
            printable(
                f"the repository does not contain backups of a cluster named {cluster}; available clusters: {others}"
            )
        )


_MEMBER = ", member {member} of cluster {cluster}"
_SOURCES = {
    "etcd": "etcd {version} at {endpoint}" + _MEMBER,
    "import": "the imported file {name}, dated by the {time}",
    "file": "the file {name}",
    "directory": "the directory {name}",
}


def _source_text(source: Mapping[str, str], *, in_full: bool = True) -> str:
    """Describe the source from which a backup was taken. Any other metadata, such as the encryption keys that the
    backup requires, is appended as name-value pairs.
    """
    template = _SOURCES.get(source.get("kind", ""), "")
    used = {"kind", *(name for _, name, _, _ in Formatter().parse(template) if name)}
    if not template or not used <= source.keys():
        template, used = "", set()
    if not in_full:
        template = template.removesuffix(_MEMBER)
    others = (f"{name} {value}" for name, value in source.items() if name not in used)
    return ", ".join(filter(None, (template.format_map(source), *others)))
