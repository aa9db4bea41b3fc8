"""Prints the verification results for a directory of snapshots, for `list`, `verify` and `snapshot verify`."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.backups.folder.choice import choose, doubts
from backstay.backups.folder.clusters import foreign_files
from backstay.backups.folder.survey import FileCondition, SnapshotFile, Survey, survey
from backstay.cli.context import Call
from backstay.cli.output.findings import findings_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import is_screen, paragraph
from backstay.cli.output.tables import Align, Cell, bullets, columns, printable
from backstay.cli.output.times import time_cell, time_plain
from backstay.errors import ExitStatus
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.opened.downloads import shown
from backstay.snapshot.verification_level import Level
from backstay.text.plural import counted
from backstay.text.times import need_seconds
from backstay.text.values import size_text

_HEADER = ("FILE", Cell("TIME", "TIME (UTC)"), "TIME SOURCE", "CLUSTER", "REVISION", "KEYS", "SIZE", "RESULT", "WHY")
_ALIGNS = [Align.RIGHT if heading in ("REVISION", "KEYS", "SIZE") else Align.LEFT for heading in _HEADER]
_FOREIGN = "other cluster"


def show_verified(
    call: Call, sources: Sequence[Path], unpacking: Unpacking, level: Level, etcd_version: str = ""
) -> ExitStatus:
    """Verify the files in `sources` and print the results. The exit status is 0 only if all files are valid and belong
    to the same cluster.
    """
    # Verify at least to the `coherent` level, because a less thorough check could report a corrupt file as valid.
    level = max(level, Level.COHERENT)
    with call.progress() as progress:
        found = survey(
            sources, replace(unpacking, progress=progress), call.now(), level=level, etcd_version=etcd_version
        )
    _show(call, found, found.files, sources[0] if len(sources) == 1 else None, "")
    if any(file.outcome is FileCondition.DAMAGED for file in found.files):
        return ExitStatus.VERIFICATION_FAILED
    is_good = len(found.clusters) == 1 and all(file.outcome is FileCondition.GOOD for file in found.files)
    return ExitStatus.OK if is_good else ExitStatus.WARNINGS


def show_listed(call: Call, folder: str, unpacking: Unpacking, cluster: str) -> None:
    """Verify and list the snapshots in a directory. If `cluster` is given, list only that cluster's snapshots, and
    raise an error if the name is unknown.
    """
    with call.progress() as progress:
        found = survey([Path(folder)], replace(unpacking, progress=progress), call.now())
    named = next((each for each in found.clusters if each.name == cluster), None)
    if cluster and named is None:
        choose(found, folder, cluster_name=cluster)
    _show(call, found, found.files_of(named) if named else found.files, Path(folder), cluster)
    call.reporting.note("to import these files into an encrypted repository, see `backstay import --help`")


def _show(call: Call, found: Survey, files: Sequence[SnapshotFile], folder: Path | None, cluster: str) -> None:
    newest, why_none = None, ""
    try:
        newest = choose(found, str(folder), cluster_name=cluster).file
    except errors.BackstayError as problem:
        why_none = problem.what if folder is not None and found.clusters else ""
    call.show(
        [_plain(found, file, is_newest=file is newest) for file in files], lambda: _text(found, files, folder, newest)
    )
    order = (sentence for each in found.clusters for sentence in doubts(found, each))
    for sentence in (*foreign_files(found.clusters), *order):
        call.reporting.warn(sentence)
    if why_none:
        call.reporting.note(f"{why_none}, so other commands need the path of a specific file instead of this directory")


def _plain(found: Survey, file: SnapshotFile, *, is_newest: bool) -> dict[str, Plain]:
    cluster = found.cluster_of(file)
    return {
        "file": shown(file.path),
        "time": time_plain(file.time),
        "time_from": file.time_source.value,
        "size": file.size,
        "result": file.outcome.value,
        "why": file.why or None,
        "revision": file.revision,
        "keys": file.keys,
        "cluster": None if cluster is None else cluster.name,
        "other_cluster": found.is_foreign(file),
        "newest": is_newest,
        "findings": findings_plain(file.findings),
    }


def _text(found: Survey, files: Sequence[SnapshotFile], folder: Path | None, newest: SnapshotFile | None) -> str:
    def name(file: SnapshotFile) -> str:
        return shown(file.path if folder is None else file.path.relative_to(folder))

    def result(file: SnapshotFile) -> str:
        return _FOREIGN if found.is_foreign(file) and len(files) == len(found.files) else file.outcome.value

    seconds = need_seconds(file.time for file in files)
    rows = [
        (
            name(file),
            time_cell(file.time, seconds=seconds),
            file.time_source.value,
            cluster.name if (cluster := found.cluster_of(file)) else "-",
            "-" if file.revision is None else file.revision,
            "-" if file.keys is None else file.keys,
            size_text(file.size),
            result(file),
            Cell(file.why, ""),
        )
        for file in files
    ]
    optional = ("WHY", "TIME SOURCE", *(("CLUSTER",) if len(found.clusters) < 2 else ()), "SIZE", "KEYS", "REVISION")
    table = columns(_HEADER, rows, aligns=_ALIGNS, optional=(*optional, "TIME (UTC)")) if rows else ""
    reasons = bullets(f"{name(file)}: {file.why}" for file in files if file.why and is_screen())
    counts = ", ".join(f"{count} {word}" for word, count in Counter(map(result, files)).most_common())
    summary = f"{counted(len(files), 'snapshot')}: {counts}." if files else "No snapshots were found."
    if newest is not None:
        summary += f" The latest valid snapshot is {name(newest)}."
    if undated := sum(not file.is_dated for file in files):
        summary += f" The modification time is shown for {counted(undated, 'file')} without a date in the name."
    if found.beside:
        summary += f" Ignored: {counted(len(found.beside), 'other file')}."
    return "\n\n".join(filter(None, (table, reasons, paragraph(printable(summary)))))
