"""Plans changes to a host's EncryptionConfiguration. The host's API server must be able to decrypt the recovered data,
and the other API servers must be able to decrypt what it writes.

Missing encryption keys are taken from the backups. The new file is installed in the same way as the files of a new
host, so a rollback restores the old one. Keys are never stored in the plan or the journal.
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
"""A function that checks whether the recovered data under the given prefixes can be decrypted with an encryption configuration."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyPlan:
    """A planned change to the EncryptionConfiguration at `path`. `text` is the new content, or empty if the file is
    unchanged. `unreadable` describes the values for which no encryption key is available.
    """

    path: str = ""
    text: str = field(default="", repr=False)
    notices: tuple[str, ...] = ()
    unreadable: tuple[str, ...] = ()


def plan_keys(host: HostKeys, check: Check, saved: Iterable[str]) -> KeyPlan:
    """Determine which encryption keys must be added so that the API server on `host` can decrypt the data.

    Missing keys are taken from the EncryptionConfigurations in `saved`, which are in order of preference and are read
    only as needed.
    """

    @cache
    def find_unreadable(text: str) -> tuple[ValueGroup, ...]:
        result = check(read_configuration(text, host.path) if text else None, [host.etcd_prefix])
        # Ignore values under other prefixes, which belong to other clusters.
        return tuple(group for group in result.unreadable if group.resource)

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
    """Adjust the planned encryption keys so that this host's API server and the other API servers can decrypt each
    other's writes. `peers` contains the other API servers' EncryptionConfigurations.
    """
    others = [text for text in dict.fromkeys(peers) if _is_valid(text)]
    return _fitted(plan, host, partial(fit_to_peers, peers=others))


def beside_cluster(plan: KeyPlan, host: HostKeys, newest: Mapping[str, KeyValue]) -> KeyPlan:
    """Adjust the planned encryption keys to be compatible with the other API servers when their configurations are
    unavailable.

    The keys that they use are inferred from the data in etcd. `newest` contains the most recently written value of each
    resource type.
    """
    if host.text and "secrets" not in newest:
        notice = (
            "the cluster does not contain any Secrets, so backstay cannot determine which encryption keys are in "
            f"use; check that {host.path} is identical on all hosts"
        )
        plan = replace(plan, notices=(*plan.notices, notice))
    return _fitted(plan, host, partial(fit_to_values, newest=newest))


def beside_each_other(plans: Mapping[str, KeyPlan], hosts: Mapping[str, HostKeys]) -> dict[str, KeyPlan]:
    """Adjust the planned encryption keys so that the API servers on all `hosts` can decrypt each other's writes.

    One configuration serves as the reference, and the other hosts are adapted to it. Normally, this is the
    configuration that most hosts use. If a new host is being set up, it is the configuration from the backup.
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
        return plan  # `plan_keys` reports an invalid configuration.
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
    """Return a human-readable list of the encryption keys that these values use."""
    return ", ".join(dict.fromkeys(map(_key_name, groups)))


def stage_keys(keys: KeyPlan, files: HostFiles, staged: Path, disk: Disk) -> KeyPlan:
    """Write the new EncryptionConfiguration to the staging directory, with the owner and permissions of the old file.
    Returns the key plan, updated with the file's real path after resolving symlinks.
    """
    old = files.readable_path(keys.path).resolve()
    is_staged = old.is_relative_to(staged.resolve())  # On a new host, the file is already in the staging directory.
    path = "/" + os.path.relpath(old, (staged if is_staged else files.root).resolve())
    new = HostFiles(staged).path(path)
    if file_status.exists(old) and not is_staged:
        copy_file(old, new, disk)
    rewrite(disk, new, keys.text.encode(), mode=0o600)
    return replace(keys, path=path)


def with_keys[Plan: InstallingPlan](plan: Plan, keys: KeyPlan) -> Plan:
    """Return `plan` with an extra step that installs the updated encryption keys while the API server is stopped.

    No step is added if the keys are unchanged. A plan for a new host does not get one either, because it already has
    this step.
    """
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
    """Return the health problem to report when the operator has chosen to continue despite values that cannot be
    decrypted. Return an empty string if there are no such values.
    """
    return f"the API server cannot read {unreadable[0]}" if unreadable else ""


def unreadable_error(unreadable: Sequence[str]) -> errors.BackstayError:
    """Return the error to raise if some values cannot be decrypted and the operator has not accepted this."""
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
    """Check whether `text` is a valid EncryptionConfiguration. Empty text is valid and means that the API server does
    not use encryption.
    """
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
