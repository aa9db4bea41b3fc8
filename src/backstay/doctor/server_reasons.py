"""The reasons that k3s and RKE2 write into their own log before they end, each with the next command.

Both check their token, their files and the other servers before they start etcd, so etcd's log does not have these reasons. Pure.
Called by the check `servers`, and by the rules.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from backstay.doctor import host_commands, supervisor
from backstay.doctor.facts import Facts
from backstay.doctor.log_lines import LONGEST, fatal_text, moment_of
from backstay.doctor.member_replacement import url_of_joined
from backstay.errors.suggest import Command, on_host
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import KubernetesServer
from backstay.host.service_commands import control, restart_changed, show_log

_RUNS = re.compile(r"\b(?:k3s|rke2) is up and running")
_SETTLED = timedelta(minutes=2)
"""Both write `is up and running` before they join etcd, so only an older line of this kind proves that the server works."""
_DIFFERENT = re.compile(r"critical configuration mismatched: ([\w -]+)", re.IGNORECASE)
_NODES = {
    "k3s": "sudo k3s kubectl get nodes -o wide",
    "rke2": "sudo /var/lib/rancher/rke2/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml get nodes -o wide",
}
_FILE = re.compile(r"/[^\s,\"]+/server/[^\s,\"]+")


class Reason(NamedTuple):
    """A pattern for the message, the end of a sentence that begins with "it ends at each start, because", and the command."""

    words: re.Pattern[str]
    because: str
    command: Callable[[Facts, KubernetesServer, str], str]


def last_failure(lines: Sequence[str], now: datetime) -> str:
    """The message with which the server has ended, "" if it has started since. Adds the settings that differ, if it names them."""
    for number in reversed(range(len(lines))):
        line = lines[number]
        if message := fatal_text(line):
            differ = dict.fromkeys(
                found[1].strip() for earlier in lines[:number] for found in _DIFFERENT.finditer(earlier)
            )
            is_about = differ and "configuration value mismatch" in message
            return f"{message}: {', '.join(differ)}"[:LONGEST] if is_about else message[:LONGEST]
        written = moment_of(line) if _RUNS.search(line) else None
        if written is not None and now - written > _SETTLED:
            return ""
    return ""


def reason_for(message: str) -> Reason | None:
    """The known reason in a message; None if it is unknown."""
    return next((reason for reason in _REASONS if reason.words.search(message)), None)


def describe(facts: Facts) -> str:
    """The sentence about a server that ends at each start."""
    server, reason = supervisor.server_of(facts), reason_for(last_failure(facts.server_log, facts.now))
    program = server.program if server is not None else "The server"
    if reason is None:
        return f"{program} ends soon after its start, and doctor does not know the reason"
    return f"{program} ends at each start, because {reason.because}"


def next_command(facts: Facts) -> str:
    """The command for the reason; for an unknown one, the log."""
    server, message = supervisor.server_of(facts), last_failure(facts.server_log, facts.now)
    assert server is not None
    reason = reason_for(message)
    return reason.command(facts, server, message) if reason is not None else show_log(facts.services, server.unit)


def _delete_reset(facts: Facts, server: KubernetesServer, message: str) -> str:
    then = f"delete this setting; then: {restart_changed(facts.services, server.unit)}"
    return suggest("sudo grep -rn cluster-reset /etc/rancher /etc/systemd/system", note=then)


def _compare_names(facts: Facts, server: KubernetesServer, message: str) -> str:
    """Show the nodes. `recover --join` suggests to delete the old node, which must not be another host that runs."""
    join = suggest("sudo backstay recover --join {}", url_of_joined(server))
    where = server.configuration or "its settings"
    why = (
        "on a server that works, look for the node with the name of this server: if it has the address of another host, write "
        f"`node-name: NEW` into {where} here, and restart {server.unit}; only if it was this host: {join}"
    )
    look, host = suggest("{}", Command(_NODES[server.program]), note=why), urlsplit(server.joins).hostname
    return on_host(host, look) if host and "ssh" not in facts.missing_programs else look


def _show_token(facts: Facts, server: KubernetesServer, message: str) -> str:
    then = (
        f"`token:` must be the token of the cluster: a server that works has it in {server.directory / 'token'}, and a restored "
        f"backup needs the token from the time of the backup; then: {control(facts.services, 'restart', server.unit)}"
    )
    return suggest("sudo grep -rl token: /etc/rancher", note=then)


def _put_files_away(facts: Facts, server: KubernetesServer, message: str) -> str:
    moves = [suggest("sudo mv {} {}.old", match, match) for match in dict.fromkeys(_FILE.findall(message))]
    if not moves:
        return show_log(facts.services, server.unit)
    why = f"{server.program} writes these files again, from the data of etcd"
    return suggest("{} && {}", Command(" && ".join(moves)), control(facts.services, "restart", server.unit), note=why)


def _compare_settings(facts: Facts, server: KubernetesServer, message: str) -> str:
    then = f"write the same values as on the other servers; then: {control(facts.services, 'restart', server.unit)}"
    return suggest("sudo cat {}", server.configuration or Path("/etc/rancher"), note=then)


def _look_at_joined(facts: Facts, server: KubernetesServer, message: str) -> str:
    why = "all members there must run before this server can join; `kubectl delete node NAME` removes a server that is lost"
    look, host = suggest("sudo backstay doctor", note=why), urlsplit(server.joins).hostname
    return on_host(host, look) if host and "ssh" not in facts.missing_programs else look


_REASONS = (
    Reason(
        re.compile(r"find memory cgroup|host using cgroup v1"),
        "the kernel of this host does not offer the cgroups that it needs",
        lambda facts, server, message: host_commands.offer_cgroups(facts),
    ),
    Reason(
        re.compile(r"invalid kernel parameter value|unknown user etcd"),
        "its profile needs a user for etcd, and some values of the kernel, which this host does not have",
        lambda facts, server, message: host_commands.prepare_for_profile(facts, message),
    ),
    Reason(
        re.compile(r"remove the cluster-reset flag"),
        "its etcd was reset before, and the settings still have --cluster-reset",
        _delete_reset,
    ),
    Reason(
        re.compile(r"duplicate node name"),
        "the cluster already has a member with the name of this server: another host, or this one before it was installed again",
        _compare_names,
    ),
    Reason(
        re.compile(r"different token|token CA hash does not match|failed to normalize (?:server )?token"),
        "its token is not the token of the cluster",
        _show_token,
    ),
    Reason(
        re.compile(r"newer than datastore"),
        "some of its files are newer than the data of etcd, for example after a restore",
        _put_files_away,
    ),
    Reason(
        re.compile(r"configuration value mismatch", re.IGNORECASE),
        "its settings differ from those of the other servers",
        _compare_settings,
    ),
    Reason(
        re.compile(r"unhealthy cluster|not enough started members|too many learner members"),
        "the cluster accepts no new member while another member does not run, or has not finished joining",
        _look_at_joined,
    ),
)
