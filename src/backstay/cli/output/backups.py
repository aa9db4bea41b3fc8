"""Converts backups to data for JSON and YAML, whose keys are stable, and to rows of text for people."""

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
"""Printed instead of a value that can be read only with an identity."""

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
"""The record of a verification, and the result of one backup in this record; None if the backup was never verified."""


def point_plain(
    manifest: Manifest, facts: PointFacts | None, verified: Verified = None, tags: Sequence[str] = ()
) -> dict[str, Plain]:
    """A backup for JSON and YAML. `facts` is None if no identity can decrypt them; `tags` were added by `backstay tag`."""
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
    """Level, date, host and software of a verification."""
    if verified is None:
        return None
    fact, point = verified
    return {"level": point.level, "time": time_plain(fact.time), "by": fact.by, "engine": fact.engine}


def level_text(level: str) -> str:
    """What a level of verification has shown, in a word or two."""
    return _LEVEL_WORDS.get(level, level)


def verified_cell(verified: Verified, *, has_failed: bool, with_day: bool = False) -> Cell:
    """The best verification of a backup. A terminal shows a later failure instead, because `drill passed` would hide it."""
    if verified is None:
        return Cell("never", "FAILED" if has_failed else "not yet")
    fact, point = verified
    words = level_text(point.level) + (f" on {day(fact.time)}" if with_day else "")
    return Cell(f"{point.level} {fact.time:%Y-%m-%d}", "FAILED" if has_failed else words)


def summary_rows(manifest: Manifest, facts: PointFacts | None, tags: Sequence[str] = ()) -> list[tuple[str, object]]:
    """A backup as labels and values, without the hashes and counters of `point_rows`."""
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
    """A backup as labels and values."""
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
    """When etcd had this state, or else the last known time before it; None if no record tells either."""
    return state.time or state.since or (state.point.time if state.revision is None else None)


def state_rows(state: State, facts: PointFacts, keys: int | None = None) -> list[tuple[str, object]]:
    """A state as labels and values. `facts` are those of its backup; `keys` is None if they were not counted yet."""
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
    """Like `state_rows`, but a backup comes without its hashes and sizes."""
    if state.revision is None and (state_time(state) or state.point.time) <= state.point.time:
        rows = summary_rows(state.point, facts)
    else:
        rows = state_rows(state, facts, keys)
    return [(label, value) for label, value in rows if label not in ("Size", "Needs", "File", "HashKV")]


def state_name(state: State) -> str:
    """A state in a sentence: `the backup of 29 Dec 02:00 UTC`, or `revision 812 (29 Dec 14:07:11 UTC)`."""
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
    """A state for JSON and YAML. `point` is the backup from which it is built; the other fields describe the state itself."""
    time = state_time(state)
    return {
        "point": point_plain(state.point, facts),
        "revision": facts.revision if state.revision is None else state.revision,
        "time": None if time is None else time_plain(time),
        "keys": facts.keys if state.revision is None else keys,
    }


def report_other_clusters(catalogue: Catalogue, cluster: str, reporting: Reporting) -> None:
    """If the named cluster has no backups, list the clusters that have some."""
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
    """What a backup was made of. Every further fact follows with its name, such as the encryption keys that the backup needs."""
    template = _SOURCES.get(source.get("kind", ""), "")
    used = {"kind", *(name for _, name, _, _ in Formatter().parse(template) if name)}
    if not template or not used <= source.keys():
        template, used = "", set()
    if not in_full:
        template = template.removesuffix(_MEMBER)
    others = (f"{name} {value}" for name, value in source.items() if name not in used)
    return ", ".join(filter(None, (template.format_map(source), *others)))
