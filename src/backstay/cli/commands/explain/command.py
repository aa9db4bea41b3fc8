"""The `backstay explain` command, which looks up an error code, finding code or etcd message and prints its explanation."""

from dataclasses import dataclass
lazy import difflib

import click

from backstay import errors
from backstay.cli.context import Call, own_command
from backstay.cli.output.line_wrap import paragraph
from backstay.findings.catalogue import catalogue
lazy from backstay.cli.commands.explain.etcd_messages import Message, find_message
lazy from backstay.cli.output.tables import columns

_TERMS = {
    "raft": "Raft is the consensus algorithm that etcd uses. The members elect a leader, which appends each change to "
    "its log and replicates it to the others. A change is committed once a majority of members have stored it.",
    "quorum": "A quorum is a majority of etcd's voting members: two out of three, or three out of five. Without quorum, "
    "etcd cannot elect a leader or accept writes.",
}
"""Definitions of terms that appear in etcd's messages and may be unfamiliar to new users."""


@dataclass(frozen=True, slots=True)
class Explanation:
    """The explanation of a code, as printed by `-o json`. Errors set `exit`, `side` and `retryable`; findings set `severity`."""

    code: str
    kind: str
    meaning: str
    next: str
    severity: str | None = None
    exit: int | None = None
    side: str | None = None
    retryable: bool | None = None


@own_command(
    examples="""
    backstay explain
    backstay explain trailer-mismatch
    backstay explain "context deadline exceeded"
    backstay explain -o json | jq -r '.[].code'
    """
)
@click.argument("code", required=False)
def command(call: Call, *, code: str | None) -> None:
    """Explain an error code or etcd message and suggest the next step.

    CODE is the word after `code:` in an error, the code of a finding, or an etcd log or error message. For an error, the output
    also shows who needs to act. Without CODE, all codes are listed.
    """
    known = explanations()
    if code is None:
        call.show(known, lambda: overview(known))
        return
    wanted = [explanation for explanation in known if explanation.code == code.strip().lower()]
    if not wanted and (term := code.strip().lower()) in _TERMS:
        explained = Explanation(code=term, kind="term", meaning=_TERMS[term], next="read docs/course.md, section 2")
        call.show([explained], lambda: paragraph(f"{explained.meaning} To learn more, {explained.next}.", indent=""))
        return
    if not wanted and (message := find_message(code)) is not None:
        of_message = Explanation(code=message.page, kind="message", meaning=message.means, next=message.fix)
        call.show([of_message], lambda: message_in_words(message))
        return
    if not wanted:
        near = difflib.get_close_matches(code, [explanation.code for explanation in known], n=1)
        raise errors.CodeUnknown(
            f"unknown error or finding code {code!r}",
            why=f"did you mean {near[0]!r}?" if near else "",
        )
    call.show(wanted, lambda: "\n\n".join(in_words(explanation) for explanation in wanted))


def explanations() -> list[Explanation]:
    """Return the explanations of all errors in declaration order, followed by all findings sorted by code."""
    of_errors = [
        Explanation(
            code=kind.code,
            kind="error",
            meaning=kind.meaning,
            next=kind.next_step,
            exit=int(kind.exit_status),
            side=kind.side.value,
            retryable=kind.retryable,
        )
        for kind in errors.catalogue().values()
    ]
    of_findings = [
        Explanation(code=kind.code, kind="finding", meaning=kind.meaning, next=kind.remedy, severity=str(kind.severity))
        for _, kind in sorted(catalogue().items())
    ]
    return of_errors + of_findings


def message_in_words(message: Message) -> str:
    """Format the explanation of an etcd message, including the path of its troubleshooting page."""
    rows = (("proof", message.proof), ("fix", message.fix), ("page", f"docs/guide/failures/{message.page}.md"))
    paragraphs = (paragraph(f"  {label + ':':<7}{text}", indent=" " * 9) for label, text in rows)
    return "\n".join([paragraph(message.means), *paragraphs])


def overview(known: list[Explanation]) -> str:
    """Format the codes as a table."""
    rows = [
        (explanation.code, explanation.severity or f"exit {explanation.exit}", explanation.meaning)
        for explanation in known
    ]
    return columns(("CODE", "SEVERITY OR EXIT", "MEANING"), rows)


def in_words(explanation: Explanation) -> str:
    """Format the explanation of a code as labelled lines."""
    lines = [f"{explanation.code}: {explanation.meaning}"]
    if explanation.kind == "error":
        lines.append(f"  exit status: {explanation.exit} (differs for commands that use etcd's exit statuses)")
        lines.append(f"  who acts:    {explanation.side}")
        lines.append(f"  retry:       {'may help' if explanation.retryable else 'will not help on its own'}")
    else:
        lines.append(f"  severity:    {explanation.severity}")
    lines.append(f"  next:        {explanation.next}")
    return "\n".join(paragraph(line, indent=" " * 15 if line.startswith(" ") else "  ") for line in lines)
