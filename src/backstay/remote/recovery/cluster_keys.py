"""Compares the EncryptionConfigurations of all hosts. This runs on the administrator's machine and is read-only."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from backstay.backups.companions.host_keys import HostKeys
from backstay.recover.host.encryption_keys import KeyPlan, beside_each_other
from backstay.recover.rollback_keys import unchecked
from backstay.remote.hosts import Hosts
from backstay.remote.recovery.encryption_keys import plan_rollback_keys, read_keys, read_rollback_keys
from backstay.remote.recovery.request import Request


def keys_of_hosts(hosts: Hosts, request: Request, names: Iterable[str]) -> dict[str, HostKeys]:
    """Return the encryption keys of each host in `names` that runs an API server. StatefulSet pods do not run one."""
    answers = {} if hosts.statefulset else hosts.run(lambda host: host.call(read_keys, request.public), list(names))
    return {name: keys for name, keys in answers.items() if keys is not None}


def keys_to_roll_back(hosts: Hosts, request: Request, names: Sequence[str]) -> dict[str, KeyPlan]:
    """Plan the encryption keys that each API server needs after a rollback. The old data of every member is checked,
    because any of them may have been the most recent.
    """
    answers = {} if hosts.statefulset else hosts.run(lambda host: host.call(read_rollback_keys, request.public), names)
    servers = {name: keys for name, keys in answers.items() if keys is not None}
    if not servers:
        return {}
    plans = dict.fromkeys(servers, KeyPlan())
    results: dict[str, Mapping[str, KeyPlan]] = {}

    def check(member: str, request: Request) -> None:
        planned = {name: replace(keys, text=plans[name].text or keys.text) for name, keys in servers.items()}
        answer = hosts[member].call(plan_rollback_keys, request, planned)
        results[member] = answer or {}
        for name, plan in results[member].items():
            if plan.text:
                plans[name] = replace(plan, notices=(*plans[name].notices, *plan.notices))

    for member in names:
        check(member, request.public)
    # The first pass did not send the operator's secrets to the hosts. Send them only if an encryption key is still
    # missing. Then make a final pass without them, because a key found in one host's backup may also decrypt the data
    # on hosts that were checked earlier.
    for attempt in (request, request.public):
        for member in names:
            if any(plan.unreadable for plan in results[member].values()):
                check(member, attempt)
    checked = [result for result in results.values() if result]
    for name, keys in servers.items():
        unreadable = dict.fromkeys(line for result in checked for line in result[name].unreadable)
        plans[name] = replace(plans[name], unreadable=tuple(unreadable)) if checked else unchecked(keys)
    return beside_each_other(plans, servers)


def notices_of_hosts(plans: Mapping[str, KeyPlan]) -> tuple[str, ...]:
    """Return the notices from the key plans of all hosts, without duplicates."""
    return tuple(once_for_hosts({name: plan.notices for name, plan in plans.items()}))


def unreadable_on_hosts(plans: Mapping[str, KeyPlan]) -> tuple[str, ...]:
    """Return messages describing the values that the API servers will be unable to decrypt."""
    return tuple(once_for_hosts({name: plan.unreadable for name, plan in plans.items()}))


def once_for_hosts(lines_of_hosts: Mapping[str, Sequence[str]]) -> list[str]:
    """Return each distinct line once, prefixed with the names of the hosts that reported it."""
    hosts: dict[str, list[str]] = {}
    for name, lines in lines_of_hosts.items():
        for line in lines:
            hosts.setdefault(line, []).append(name)
    return [f"{', '.join(names)}: {line}" for line, names in hosts.items()]
