"""Order a cluster's endpoints so that members whose data is known to have diverged come last."""

from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.etcd.connection_options import ConnectionOptions
from backstay.snapshot.hash_history import HashHistoryFile, read_differences
lazy from backstay.etcd.client import Client
lazy from backstay.etcd.member_addresses import locate_members
lazy from backstay.runtime.clock import SystemClock


def with_majority_first(options: ConnectionOptions, state: Path | None) -> ConnectionOptions:
    """Return `options` with the endpoints reordered so that members whose data has diverged are tried last.

    The change archive records the changes that follow a backup, so it must read them from a member whose data matches
    that backup. etcd is contacted only if this host has already recorded that a member has diverged.
    """
    if state is None or not read_differences(state):
        return options
    try:
        with Client(options) as client:
            answer = client.cluster.members(linearizable=False)
        history = HashHistoryFile(state, answer.header.cluster_id).history
        agreeing = [one for one in answer.members if not one.is_learner and not history.differs(one.member_id)]
        if not any(history.differs(member.member_id) for member in answer.members):
            return options
        located = locate_members(agreeing, options, SystemClock())
    except errors.BackstayError:
        return options  # The caller will report the problem with etcd.
    first = [health.endpoint for health in located.values() if health.problem is None]
    return replace(options, endpoints=tuple(dict.fromkeys((*first, *options.endpoints))))
