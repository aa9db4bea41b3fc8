"""One rule of `rules`, and sentences and commands that depend on the host. Pure."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from backstay.doctor import commands, supervisor
from backstay.doctor.facts import Facts
from backstay.doctor.log_lines import line_before_failure, message_of, newest_error, time_prefix
from backstay.host.discovery import InstallationKind

Command = Callable[[Facts], str]
"""Returns the command, or the sentence, for this host."""

DOWN = frozenset({"etcd-not-running"})

FIRST_CODE = "{code}"
"""A placeholder in a command, for the code of the finding that proves the cause."""


@dataclass(frozen=True, slots=True)
class Rule:
    """A cause, the findings that prove it, its sentence, and the next command.

    One finding of `any_of`, together with all findings of `all_of`, proves the cause. `explains` has findings that follow from it.
    """

    cause: str
    any_of: frozenset[str]
    sentence: str | Command
    command: Command
    all_of: frozenset[str] = frozenset()
    explains: frozenset[str] = frozenset()


def free_space_then_recover(facts: Facts) -> str:
    """Free space comes first, because a recovery needs it."""
    return f"{commands.free_space(facts)}   # free space, then: {commands.bring_back(facts)}"


def is_down(facts: Facts) -> str:
    """The sentence about an etcd that does not run for an unknown reason. Its last error may help the user."""
    words = facts.start.last_words
    is_rke2 = facts.installation is not None and facts.installation.kind is InstallationKind.RKE2
    if supervisor.is_pod(facts) and not supervisor.kubelet_runs(facts):
        return "etcd does not run, because only the kubelet starts it, and the kubelet does not run"
    if (supervisor.is_pod(facts) or is_rke2) and supervisor.kubelet_runs(facts):
        if words is None:
            return "The kubelet runs, but has not started etcd's container"
        if supervisor.is_left_stopped(facts):
            return "etcd ended without an error, and the kubelet does not start it again"
    if supervisor.has_no_service(facts):
        return "etcd does not run, and no unit or manifest that starts it was found"
    if supervisor.is_forgotten(facts) and (words is None or newest_error(words.lines) is None):
        return "etcd does not run. Its unit is not enabled, so systemd does not start it at boot"
    if words is None:
        return "etcd does not run. Its log was not found, so doctor does not know why"
    number = newest_error(words.lines)
    if number is None:
        number = line_before_failure(words.lines)
    if number is None:
        return f"etcd does not run. Its log ({words.place}) has no error, so it was probably stopped"
    error = f"{time_prefix(words.written(number))}{message_of(words.lines[number])}"
    return f"etcd does not run, and doctor does not know the reason. Its last error in {words.place}: {error}"


def fixed(text: str) -> Command:
    """A command that is the same on all hosts."""
    return lambda facts: text
