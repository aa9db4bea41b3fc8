"""Formats the output of `doctor`: the one-screen diagnosis, the repair plan and the equivalent structured data."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from backstay.cli.context import Call
from backstay.cli.output.fact_sheet import sheet_data, sheet_lines
from backstay.cli.output.findings import findings_plain, findings_table
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import from_here, paragraph, width, wrapped
from backstay.cli.output.tables import printable
from backstay.doctor.accepted_warnings import acceptable, why_not_acceptable
from backstay.doctor.chain import Link
from backstay.doctor.diagnosis import NONE, UNKNOWN, Diagnosis, main_warning
from backstay.doctor.evidence import Background
from backstay.doctor.facts import Facts
from backstay.doctor.link_states import LinkState, State
from backstay.doctor.repairs.executor import RepairReport
from backstay.doctor.repairs.steps import Repair
from backstay.doctor.rule import Check
from backstay.doctor.sheet.cells import FactSheet
from backstay.doctor.sheet.relevance import is_needed, step_beside
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import NO_COMMAND, fragment
from backstay.errors.unknown import known
from backstay.findings.catalogue import catalogue
from backstay.findings.doctor_storage import ETCD_UNSTABLE, RECENT_STALL
from backstay.history.events import Event, find_events
from backstay.text.plural import counted

COLUMNS = 80
LISTED_STEPS = 20

_INDENT = " " * len("CAUSE: ")
_MOST_LINKS = 6
_MOST_TASK_LINES = 13
_SCREEN_OF_ONE = 30
_SCREEN_OF_SEVERAL = 40
_LINK_NAMES = {
    Link.KUBECTL: "kubectl",
    Link.API_SERVER: "API server",
    Link.QUORUM: "quorum",
    Link.MEMBER: "member",
    Link.PROCESS: "etcd",
    Link.HOST: "host",
}


def as_text(
    facts: Facts, diagnosis: Diagnosis, outcome: RepairReport | None, *, verbose: bool, prevention: str = ""
) -> str:
    """Format the diagnosis to fit on one screen, unless `verbose` is set. If a command is suggested, it is printed
    unwrapped on the last line.
    """
    sheet = diagnosis.sheet
    has_sheet = verbose or is_needed(
        sheet, diagnosis.fault, cause=diagnosis.cause, decision=diagnosis.decision, next_command=diagnosis.next_command
    )
    warning = main_warning(diagnosis.findings) if diagnosis.cause == NONE else None
    answer = [
        *labelled("DONE", f"{outcome.state}: {outcome.proof}" if outcome is not None else "", 3),
        *_cause_lines(diagnosis, 6 if outcome is None else 4, has_sheet=has_sheet),
    ]
    advice = _advice_lines(facts, diagnosis, warning, prevention, has_sheet=has_sheet, verbose=verbose)
    screen = with_sheet(answer, sheet if has_sheet else FactSheet(), advice, verbose=verbose)
    places = "\n".join(paragraph(f"Checked: {place}") for place in facts.looked_at)
    accepted = accepted_text(facts.accepted_codes, diagnosis.accepted, diagnosis.findings)
    details = (places, findings_text(diagnosis.findings, diagnosis.explains), accepted) if verbose else ()
    return "\n\n".join(filter(None, (*details, screen)))


def _cause_lines(diagnosis: Diagnosis, most_lines: int, *, has_sheet: bool) -> Iterator[str]:
    proof = _proof_text(diagnosis.proof)
    if diagnosis.cause == UNKNOWN:
        yield from unknown_lines(proof, most_lines)
        return
    yield from labelled("OK" if diagnosis.cause == NONE else "CAUSE", diagnosis.summary, most_lines)
    if diagnosis.cause != NONE and not has_sheet:
        yield from link_lines([link for link in diagnosis.links if link.fact != diagnosis.summary], proof)
    yield from labelled("PROOF", proof, most_lines)


def unknown_lines(symptoms: str, most_lines: int) -> Iterator[str]:
    """Yield the opening lines of a diagnosis for which no root cause was found."""
    yield "etcd is unhealthy, but doctor could not determine the cause. Observed symptoms:"
    yield from labelled("SEEN", symptoms, most_lines)


def _advice_lines(
    facts: Facts, diagnosis: Diagnosis, warning: Finding | None, prevention: str, *, has_sheet: bool, verbose: bool
) -> list[str]:
    command = diagnosis.next_command.with_note("")
    task = "; ".join(filter(None, (diagnosis.decision, diagnosis.next_command.note, prevention)))
    warned = warning_text(warning) if warning is not None else ""
    remedy = ""
    if warning is not None and (event := _event_of(warning, facts)) is not None:
        (_, command), (_, acceptance) = event.steps()
        warned = f"{warning.evidence}. {event.protection(facts.now)}"
        task = "; ".join(filter(None, (f"if this was intentional, run `{acceptance}`", task)))
    elif warning is not None:
        remedy = warning.remedy
        # `backstay explain` would only repeat the remedy.
        command = NO_COMMAND if command.runs("explain") else command
    return [
        *labelled("WARN", warned, 6),
        *labelled("TO DO", remedy, 11),
        *background_lines(diagnosis.background, has_sheet=has_sheet),
        *labelled("ALSO", "" if verbose else _other_findings(diagnosis, diagnosis.proof or warning), 3),
        *labelled("FIX", diagnosis.repair.title if diagnosis.repair is not None else "", 3),
        *labelled("TO DO" if diagnosis.decision else "NOTE", task, _MOST_TASK_LINES),
        *next_lines(command, diagnosis.sheet),
    ]


def next_lines(command: str, sheet: FactSheet) -> list[str]:
    """Return the `NEXT:` line, which shows the suggested command. The line is omitted if there is no command, or if the
    command would only print a log that the table of readings (`sheet`) already quotes.
    """
    return [f"NEXT:  {command}"] if step_beside(sheet, command) else []


def _columns() -> int:
    """Return the width of the diagnosis. Piped output is wrapped too, because users paste it into bug reports."""
    return min(width() or COLUMNS, COLUMNS)


def with_sheet(above: Sequence[str], sheet: FactSheet, below: Sequence[str], *, verbose: bool, taken: int = 0) -> str:
    """Insert `doctor`'s table of readings between the lines in `above` and `below`. Unless `verbose` is set, the table
    is shortened so that the output fits on one screen. `taken` is the number of screen lines used by other output.
    """
    if not sheet.cells:
        return "\n".join((*above, *below))
    screen_lines = _SCREEN_OF_ONE if len(sheet.members) == 1 else _SCREEN_OF_SEVERAL
    room = screen_lines - taken - len(above) - len(below) - 2
    lines = sheet_lines(sheet, _columns(), None if verbose else room)
    return "\n\n".join("\n".join(part) for part in (above, lines, below) if part)


def findings_text(findings: Sequence[Finding], explained: Collection[str]) -> str:
    """Format all findings for --verbose. Findings that result from the root cause are shown without a remedy, because
    the diagnosis already gives the remedy.
    """
    return findings_table([replace(one, remedy="") if one.code in explained else one for one in findings])


def link_lines(links: Sequence[LinkState], text: str) -> Iterator[str]:
    """Yield a line for each failing layer between kubectl and etcd's host, up to `_MOST_LINKS` lines. The layers
    closest to the host take priority.

    Nothing is yielded if the only failure is already described in `text`.
    """
    broken = [one for one in links if one.state is State.BROKEN][-_MOST_LINKS:]
    if len(broken) == 1 and text and (broken[0].fact in text or broken[0].fact.endswith(text)):
        return
    names = [" on ".join(filter(None, (_LINK_NAMES[one.link], ", ".join(one.hosts)))) + ":" for one in broken]
    name_width = max(map(len, names), default=0)
    room = _columns()
    for name, one in zip(names, broken, strict=True):
        line = printable(from_here(f"{_INDENT}{name:<{name_width}}  {one.fact}"))
        yield line if len(line) <= room else f"{line[: room - 4]} ..."


def links_data(links: Sequence[LinkState]) -> list[Plain]:
    """Return the status of each layer between kubectl and the host, for JSON and YAML output."""
    return [
        {
            "link": one.link.name.lower().replace("_", "-"),
            "state": str(one.state),
            "fact": one.fact or None,
            "hosts": list(one.hosts),
        }
        for one in links
    ]


def accepted_text(codes: Collection[str], accepted: Sequence[Finding], shown: Sequence[Finding]) -> str:
    """Format one line for each warning that the user has suppressed. `codes` lists the suppressed warning codes, and a
    code that did not occur in this run is shown as "not currently detected".
    """
    absent = acceptable(codes) - {finding.code for finding in (*accepted, *shown)}
    lines = [f"{finding.sentence} [{finding.code}]" for finding in accepted]
    lines += [f"not currently detected [{code}]" for code in sorted(absent)]
    return "\n".join(paragraph(printable(f"ACCEPTED: {line}")) for line in lines)


def report_unacceptable(call: Call, codes: Iterable[str]) -> None:
    """Warn about codes in --skip or `accept_warnings` that cannot be suppressed."""
    for code in sorted(set(codes)):
        if why := why_not_acceptable(code):
            call.reporting.warn(f"{code} cannot be skipped or suppressed because {why}")


def _proof_text(proof: Finding | None) -> str:
    if proof is None:
        return ""
    # For an unstable etcd, show only the evidence, because it already names the affected members.
    return proof.evidence if proof.code == ETCD_UNSTABLE.code else proof.sentence


def _event_of(warning: Finding, facts: Facts) -> Event | None:
    events = find_events(known(facts.backup_problems))
    return next((one for one in events if one.backup.is_deletion and one.sentence(facts.now) == warning.evidence), None)


def warning_text(warning: Finding) -> str:
    """Format a warning as its headline followed by its evidence."""
    kind = catalogue().get(warning.code)
    return f"{kind.headline} ({warning.sentence})" if kind else warning.sentence


def background_lines(background: Background, *, has_sheet: bool) -> Iterator[str]:
    """Yield lines that describe the current symptoms and recent problems.

    If the table of readings is not shown, also list the files that have changed since etcd started and any data that
    `doctor` could not read.
    """
    yield from labelled("SEEN", background.seen, 4)
    yield from labelled("PAST", "; ".join(background.recent), 4)
    if background.changed and not has_sheet:
        yield from labelled("FILES", f"changed since etcd started: {background.changed}", 3)
    if background.unread and not has_sheet:
        yield from labelled("NOTE", f"doctor could not read {' or '.join(background.unread)}", 3)


def background_data(background: Background) -> dict[str, Plain]:
    """Return the symptoms, recent events and other background information for JSON and YAML output."""
    return {
        "seen": background.seen or None,
        "changed": background.changed or None,
        "recent": list(background.recent),
        "fine": list(background.fine),
        "log": background.log or None,
        "unread": list(background.unread),
    }


def plan_text(repair: Repair, diagnosis: Diagnosis, *, is_undo: bool) -> str:
    """Format a repair's steps and diff so that the user can review them or apply them manually."""
    lines = [] if is_undo or diagnosis.repair is None else list(labelled("CAUSE", diagnosis.sentence, 6))
    lines.append(f"Plan: undo these steps of `{repair.title}`" if is_undo else f"Plan: {repair.title}")
    for number, step in enumerate(repair.steps[:LISTED_STEPS], start=1):
        lines.append(f"  {number}. {step}{'' if step.can_be_undone else ' (cannot be undone)'}")
    if more := repair.steps[LISTED_STEPS:]:
        lines.append(f"  and {counted(len(more), 'more step')}; use --dry-run -o json to list them")
    diff = (line for step in repair.steps for line in step.diff(is_undo=is_undo))
    return "\n".join(printable(from_here(line)) for line in (*lines, *diff))


def report_no_repair(call: Call, wanted: str, found: str, *, has_repair: bool) -> None:
    """Explain why --fix did not change anything. `wanted` is the value of --cause, and `found` is the diagnosed root cause."""
    if wanted and wanted != found:
        call.reporting.warn(f"nothing was changed because doctor diagnosed `{found}`, but --cause specifies `{wanted}`")
    elif has_repair and (wanted or not call.yes):  # With --hosts, the hosts are examined again for the report.
        call.reporting.warn(
            "nothing was changed because doctor found that this repair was needed only when it rechecked the hosts "
            "at the end; run the command again to apply the repair"
        )
    elif has_repair:
        allow = fragment("--cause {}", found)
        call.reporting.warn(
            f"nothing was changed because --yes alone does not authorise this repair; add {allow} to allow it"
        )
    else:
        call.reporting.note("--fix did not find anything that it can repair")


def as_data(
    facts: Facts, checks: Sequence[Check], diagnosis: Diagnosis, planned: Repair | None, outcome: RepairReport | None
) -> dict[str, Plain]:
    """Return the diagnosis as plain data for JSON and YAML output. Scripts depend on the field names."""
    repair = diagnosis.repair
    return {
        "cause": diagnosis.cause,
        "sentence": diagnosis.sentence,
        "next_command": str(step_beside(diagnosis.sheet, diagnosis.next_command)),
        "decision": diagnosis.decision or None,
        "repair": {"title": repair.title, "steps": _steps(repair), "diff": repair.diff} if repair is not None else None,
        "explains": list(diagnosis.explains),
        "links": links_data(diagnosis.links),
        "unknown": [{"what": unknown.what, "why": unknown.why} for unknown in diagnosis.unknowns],
        **background_data(diagnosis.background),
        "sheet": sheet_data(diagnosis.sheet),
        "installation": str(facts.installation) if facts.installation is not None else None,
        "data_dir": str(facts.data_dir) if facts.data_dir is not None else None,
        "looked_at": list(facts.looked_at),
        "checks": [check.name for check in checks],
        "findings": findings_plain(diagnosis.findings),
        "accepted": findings_plain(diagnosis.accepted),
        "plan": _steps(planned) if planned is not None else [],
        "prevention": (planned.prevention if planned is not None else "") or None,
        "outcome": {name: str(value) for name, value in outcome._asdict().items()} if outcome is not None else None,
    }


def _steps(repair: Repair) -> list[Plain]:
    return [str(step) for step in repair.steps]


def labelled(label: str, text: str, most_lines: int) -> Iterator[str]:
    """Yield `text` as wrapped lines with a label prefix, or nothing if `text` is empty. The text is truncated after
    `most_lines`, except on a narrow terminal.
    """
    room = _columns() - len(_INDENT)
    lines = wrapped(printable(from_here(text)), room) if text else []
    if len(lines) > most_lines and room + len(_INDENT) == COLUMNS:
        lines[most_lines - 1 :] = [f"{lines[most_lines - 1][: room - 4]} ..."]
    for number, line in enumerate(lines):
        yield f"{f'{label}:' if number == 0 else '':<{len(_INDENT)}}{line}"


def _other_findings(diagnosis: Diagnosis, shown: Finding | None) -> str:
    """Summarise the findings that the diagnosis does not show. Errors and warnings that are unrelated to the root cause
    are listed by code, up to a maximum of three. The remaining findings are only counted.
    """
    others = [
        finding
        for finding in diagnosis.findings
        if finding.code != RECENT_STALL.code and (shown is None or finding.sentence != shown.sentence)
    ]
    unrelated = [finding for finding in others if finding.code not in diagnosis.explains]
    codes = list(dict.fromkeys(finding.code for finding in unrelated if finding.severity is not Severity.NOTE))
    notes = sum(finding.severity is Severity.NOTE for finding in unrelated)
    counts = (
        (len(codes[3:]), "more warning", ""),
        (len(others) - len(unrelated), "other problem", " with the same cause"),
        (notes, "note", ""),
    )
    parts = [*codes[:3], *(counted(count, noun) + ending for count, noun, ending in counts if count)]
    first = "fix the cause first; " if codes and diagnosis.cause != NONE else ""
    return f"{', '.join(parts)} ({first}see --verbose)" if parts else ""
