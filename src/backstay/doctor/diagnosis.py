"""Derives one cause and the next command from many findings.

Pure. `rules` is an ordered list, and the first rule whose findings exist names the cause. For example, a full disk can damage the
database, and then etcd does not run; the rule for the full disk comes first. All other findings are listed too. The commands are
in `commands` and `remedies`.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from backstay.doctor import commands
from backstay.doctor.checks.manifests import RECOVERY_OPEN
from backstay.doctor.checks.settings import FLAG_UNKNOWN
from backstay.doctor.facts import Facts
from backstay.doctor.remedies import port_of
from backstay.doctor.rule import FIRST_CODE
from backstay.doctor.rules import NO_FRESH_BACKUP, OF_LOST_MEMBERS, RULES
from backstay.doctor.setting_commands import FIRST_FLAG, correct_setting, pattern_of
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import fragment as suggest

_OUTSIDE_OF_DATA = frozenset({"settings-wrong", "owner-wrong", "out-of-memory", "port-taken"})
"""Causes that no recovery removes."""


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """`cause` is a short name (stable, for monitors), `sentence` is for people, `next_command` is what to type now.

    `explains` has the codes of the findings that the cause explains.
    """

    cause: str
    sentence: str
    next_command: str
    explains: tuple[str, ...] = ()


def diagnose(findings: Iterable[Finding], facts: Facts) -> Diagnosis:
    """Find the cause; it is `none` if no finding is an error."""
    findings = tuple(findings)
    codes = {finding.code for finding in findings}
    if facts.survivors:  # the user gave lines of `recover --look`, so most members are lost
        command = commands.bring_back_quorum(facts)
        return Diagnosis("quorum-lost", commands.describe_best(facts), command, tuple(sorted(codes & OF_LOST_MEMBERS)))
    if _blocks_recovery(codes, facts):
        other = diagnose((finding for finding in findings if finding.code != RECOVERY_OPEN.code), facts)
        if other.cause in _OUTSIDE_OF_DATA:
            return replace(other, sentence=f"{other.sentence}. Afterwards, run `sudo backstay recover --resume`")
    for rule in RULES:
        if codes & rule.any_of and rule.all_of <= codes:
            first = next(finding for finding in findings if finding.code in rule.any_of)
            cause = rule.sentence if isinstance(rule.sentence, str) else rule.sentence(facts)
            sentence = f"{cause} ({first.subject}: {first.evidence})"
            command = _about(first, rule.command(facts), facts)
            explained = codes & (rule.any_of | rule.all_of | rule.explains)
            return Diagnosis(rule.cause, sentence, command, tuple(sorted(explained)))
    errors = [finding for finding in findings if finding.severity is Severity.ERROR]
    if errors:
        worst = errors[0]
        return Diagnosis(
            worst.code, f"{worst.subject}: {worst.evidence}", suggest("backstay explain {}", worst.code), (worst.code,)
        )
    warnings = [finding.code for finding in findings if finding.severity is Severity.WARNING]
    if warnings:
        command = (
            commands.save_snapshot(facts)
            if NO_FRESH_BACKUP & set(warnings)
            else suggest("backstay explain {}", warnings[0])
        )
        return Diagnosis("none", "Nothing is broken; see the warnings.", command)
    return Diagnosis("none", "Nothing is wrong.", "")


def diagnose_upgrade(findings: Iterable[Finding], facts: Facts) -> Diagnosis:
    """Find the reason why the release of --before-upgrade would not start on this host."""
    name = f"etcd {facts.start.upgrade_to}"
    errors = [finding for finding in findings if finding.severity is Severity.ERROR]
    if not errors:
        return Diagnosis("none", f"Nothing was found that {name} refuses.", "")
    first = errors[0]
    is_flag = first.code == FLAG_UNKNOWN.code
    command = (
        _about(first, correct_setting(facts), facts)
        if is_flag
        else suggest("backstay explain {}", first.code, note=first.remedy)
    )
    explained = tuple(sorted({finding.code for finding in errors}))
    return Diagnosis(
        "upgrade-refused", f"{name} will not start here ({first.subject}: {first.evidence})", command, explained
    )


def _blocks_recovery(codes: set[str], facts: Facts) -> bool:
    """Whether a recovery has put the data in place, but etcd does not start with it."""
    has_data = facts.stored is not None and not facts.stored.is_damaged and not facts.has_no_data
    return RECOVERY_OPEN.code in codes and facts.unfinished_recovery == "--resume" and has_data


def _about(finding: Finding, command: str, facts: Facts) -> str:
    """Fill the placeholders of `command` from the finding that proves the cause."""
    for mark, text in (
        (FIRST_CODE, finding.code),
        (FIRST_FLAG, pattern_of(f"{finding.evidence} {_flag_with_value_in(finding.evidence, facts)}")),
        (commands.FIRST_PORT, port_of(f"{finding.subject} {finding.evidence}")),
    ):
        command = command.replace(mark, text)
    return command


def _flag_with_value_in(message: str, facts: Facts) -> str:
    """The flag with the longest value that `message` quotes, because many of etcd's messages name no flag; "" if there is none."""
    flags = facts.installation.flags if facts.installation is not None else {}
    quoted = [name for name, value in flags.items() if value and value in message]
    return f"--{max(quoted, key=lambda name: len(flags[name]))}" if quoted else ""
