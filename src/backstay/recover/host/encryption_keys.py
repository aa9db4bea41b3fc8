"""Plans that a host's API server reads the recovered data, and writes only what the other API servers can read.

Keys that its EncryptionConfiguration lacks come from the backups. The new file is installed like those of a new host, so a
rollback puts the old one back. No plan and no journal contains a key.
"""

import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, partial
from pathlib import Path

from backstay import errors
from backstay.backups.companions.host_keys import HostKeys
from backstay.durable import Disk, rewrite
from backstay.errors.suggest import advice
from backstay.formats.mvcc import KeyValue
from backstay.host.discovery import HostFiles
from backstay.kube.encryption import Decryption, read_configuration
from backstay.kube.encryption.missing_keys import with_missing_keys
from backstay.kube.encryption.readability import Readability, ValueGroup
from backstay.kube.encryption.write_keys import Conflict, Fitted, fit_to_peers, fit_to_values, new_write_keys
from backstay.recover.host.new_host import HostFile, InstallingPlan, copy_file
from backstay.recover.host.plan import PlannedStep
from backstay.runtime import file_status
from backstay.sources.key_text import key_text
from backstay.text.plural import counted
from backstay.verdict.state import HERE

Check = Callable[[Decryption | None, Sequence[str]], Readability]
"""Reads the recovered data with a configuration, below these prefixes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyPlan:
    """The new `text` of the file at `path`; empty if it stays. `unreadable` describes the values for which nobody has a key."""

    path: str = ""
    text: str = field(default="", repr=False)
    notices: tuple[str, ...] = ()
    unreadable: tuple[str, ...] = ()


def plan_keys(host: HostKeys, check: Check, saved: Iterable[str]) -> KeyPlan:
    """What `host` needs to read the data. `saved` yields other configurations, the best one first, and is read only as needed."""

    @cache
    def find_unreadable(text: str) -> tuple[ValueGroup, ...]:
        result = check(read_configuration(text, host.path) if text else None, [host.etcd_prefix])
        return tuple(group for group in result.unreadable if group.resource)  # other prefixes belong to other clusters

    try:
        missing = find_unreadable(host.text)
    except errors.EncryptionConfigInvalid as problem:
        return KeyPlan(unreadable=(f"{problem.where} is not valid: {problem.why}",))
    if not missing:
        return KeyPlan()
    text, others = host.text, _valid(saved)
    if host.path and (base := text or next(others, "")):
        text = with_missing_keys(base, others, find_unreadable)
    left = find_unreadable(text)
    plan = KeyPlan(path=host.path, unreadable=tuple(_describe(group, host) for group in left))
    if text == host.text:
        return plan
    added = key_names(group for group in missing if group not in left) or "the encryption keys from the backup"
    notices = [f"the API server needs {added} to read this data, so {host.path} will be updated"]
    if host.text and new_write_keys(host.text, text):
        notices.append(
            "new objects will also be encrypted with the added key, because it has the same name as the current key "
            "and therefore must be listed first"
        )
    return replace(plan, text=text, notices=tuple(notices))


def beside_peers(plan: KeyPlan, host: HostKeys, peers: Iterable[str]) -> KeyPlan:
    """`plan`, so that `host` and the API servers with the configurations `peers` read each other's new values."""
    others = [text for text in dict.fromkeys(peers) if _is_valid(text)]
    return _fitted(plan, host, partial(fit_to_peers, peers=others))


def beside_cluster(plan: KeyPlan, host: HostKeys, newest: Mapping[str, KeyValue]) -> KeyPlan:
    """Like `beside_peers`, if only the `newest` value of each resource tells about the other API servers."""
    if host.text and "secrets" not in newest:
        notice = (
            "the cluster does not contain any Secrets, so backstay cannot determine which encryption keys are in "
            f"use; check that {host.path} is identical on all hosts"
        )
        plan = replace(plan, notices=(*plan.notices, notice))
    return _fitted(plan, host, partial(fit_to_values, newest=newest))


def beside_each_other(plans: Mapping[str, KeyPlan], hosts: Mapping[str, HostKeys]) -> dict[str, KeyPlan]:
    """The `plans` of all `hosts`, so that these read each other's new values.

    The others follow the most common configuration, or a new host, which has that of the backup.
    """
    votes = Counter(host.text for host in hosts.values() if host.text)
    fitted: dict[str, KeyPlan] = {}
    for name in sorted(hosts, key=lambda name: (name != HERE, -votes[hosts[name].text])):
        peers = [plan.text or hosts[other].text for other, plan in fitted.items()]
        fitted[name] = beside_peers(plans[name], hosts[name], peers)
    return fitted


def _fitted(plan: KeyPlan, host: HostKeys, fit: Callable[[str], Fitted]) -> KeyPlan:
    before = plan.text or host.text
    if not _is_valid(before):
        return plan  # `plan_keys` reports that
    text, conflicts = fit(before)
    plan = replace(plan, unreadable=(*plan.unreadable, *map(_describe_conflict, conflicts)))
    if text == before:
        return plan
    notice = (
        f"another API server uses an encryption key that is missing from {host.path}, so backstay will add the key to "
        "that file"
    )
    if first := ", ".join(map(str, new_write_keys(before, text))):
        notice = (
            f"{first} will be listed first in {host.path}, because the other API servers might otherwise be unable to "
            "decrypt objects written by this host"
        )
    return replace(plan, path=host.path, text=text, notices=(*plan.notices, notice))


def key_names(groups: Iterable[ValueGroup]) -> str:
    """The keys of these values, for people."""
    return ", ".join(dict.fromkeys(map(_key_name, groups)))


def stage_keys(keys: KeyPlan, files: HostFiles, staged: Path, disk: Disk) -> KeyPlan:
    """Write the new file below `staged`, with the owner and mode of the old one. Returns `keys` with the path behind any link."""
    old = files.readable_path(keys.path).resolve()
    is_staged = old.is_relative_to(staged.resolve())  # on a new host
    path = "/" + os.path.relpath(old, (staged if is_staged else files.root).resolve())
    new = HostFiles(staged).path(path)
    if file_status.exists(old) and not is_staged:
        copy_file(old, new, disk)
    rewrite(disk, new, keys.text.encode(), mode=0o600)
    return replace(keys, path=path)


def with_keys[Plan: InstallingPlan](plan: Plan, keys: KeyPlan) -> Plan:
    """`plan` with the step that installs the staged `keys` while the API server is stopped. A new host has that step already."""
    plan = replace(plan, notices=(*keys.notices, *plan.notices), unreadable=keys.unreadable)
    if not keys.text or plan.is_for_new_host:
        return plan
    steps = list(plan.steps)
    step = PlannedStep(
        "files", f"update the encryption keys in {keys.path} and save the old file next to the recovery journal", 0.0
    )
    steps.insert([step.name for step in steps].index("exchange"), step)
    return replace(plan, steps=tuple(steps), files=(HostFile(keys.path, replaces=True),))


def unreadable_problem(unreadable: Sequence[str]) -> str:
    """Why a cluster is not healthy after a person has accepted these values; empty if there are none."""
    return f"the API server cannot read {unreadable[0]}" if unreadable else ""


def unreadable_error(unreadable: Sequence[str]) -> errors.BackstayError:
    """The error if nobody accepts that these values stay unreadable."""
    return errors.StartPrevented(
        "the API server would be unable to read this data, so nothing was stopped",
        why="\n".join(unreadable),
        next_step=advice(
            "add that key to the EncryptionConfiguration and use the same file on all API servers, or choose a "
            "different source. If a backup contains the key, add --identity. You can extract the files in a backup "
            "with `backstay restore REPO --companions DIR`. To continue without the key, add --skip-preflight"
        ),
    )


def _valid(configurations: Iterable[str]) -> Iterator[str]:
    seen = set()
    for text in configurations:
        if text not in seen:
            seen.add(text)
            if text and _is_valid(text):
                yield text


def _is_valid(text: str) -> bool:
    """An empty `text` is valid: such an API server encrypts nothing."""
    try:
        if text:
            read_configuration(text, "")
    except errors.EncryptionConfigInvalid:
        return False
    return True


def _describe_conflict(conflict: Conflict) -> str:
    return (
        f"new {conflict.resource} written by the other hosts, which encrypt with {conflict.theirs} while this host "
        f"uses {conflict.own}"
    )


def _key_name(group: ValueGroup) -> str:
    return f"the {group.provider} key `{group.key_name}`" if group.label else "the `identity` provider"


def _describe(group: ValueGroup, host: HostKeys) -> str:
    why = group.outcome.value if host.path else "--encryption-provider-config is not set on the API server"
    objects = (
        f"{counted(len(group.etcd_keys), 'object')} of type {group.resource}, such as {key_text(group.etcd_keys[0])}"
    )
    return f"{objects}: encrypted with {_key_name(group)}, but {why}"
