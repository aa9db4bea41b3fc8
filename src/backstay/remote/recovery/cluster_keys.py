"""Compares the EncryptionConfigurations of all hosts, on the administrator's machine. Changes nothing."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from backstay.backups.companions.host_keys import HostKeys
from backstay.recover.host.encryption_keys import KeyPlan, beside_each_other
from backstay.recover.rollback_keys import unchecked
from backstay.remote.hosts import Hosts
from backstay.remote.recovery.encryption_keys import plan_rollback_keys, read_keys, read_rollback_keys
from backstay.remote.recovery.request import Request


def keys_of_hosts(hosts: Hosts, request: Request, names: Iterable[str]) -> dict[str, HostKeys]:
    """The keys of those of the named hosts that have an API server. The pods of a StatefulSet have none."""
    answers = {} if hosts.statefulset else hosts.run(lambda host: host.call(read_keys, request.public), list(names))
    return {name: keys for name, keys in answers.items() if keys is not None}


def keys_to_roll_back(hosts: Hosts, request: Request, names: Sequence[str]) -> dict[str, KeyPlan]:
    """What each API server needs for the old data of all members, because any of them may have had the newest."""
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
    # A host gets the secrets only if a key is missing. Only a later host may have the backup with it, so each is asked once more.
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
    """The notices of all hosts."""
    return tuple(once_for_hosts({name: plan.notices for name, plan in plans.items()}))


def unreadable_on_hosts(plans: Mapping[str, KeyPlan]) -> tuple[str, ...]:
    """What the API servers will not read."""
    return tuple(once_for_hosts({name: plan.unreadable for name, plan in plans.items()}))


def once_for_hosts(lines_of_hosts: Mapping[str, Sequence[str]]) -> list[str]:
    """Each line once, after the names of its hosts."""
    hosts: dict[str, list[str]] = {}
    for name, lines in lines_of_hosts.items():
        for line in lines:
            hosts.setdefault(line, []).append(name)
    return [f"{', '.join(names)}: {line}" for line, names in hosts.items()]
