"""Orders the endpoints of a cluster so that members whose data is known to differ come last."""

from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.etcd.connection_options import ConnectionOptions
from backstay.snapshot.hash_history import HashHistoryFile, read_differences
lazy from backstay.etcd.client import Client
lazy from backstay.etcd.member_addresses import locate_members
lazy from backstay.runtime.clock import SystemClock


def with_majority_first(options: ConnectionOptions, state: Path | None) -> ConnectionOptions:
    """`options`, with the other members before those that this host has found to differ. Usually that costs no request.

    The archive continues a backup. So it must read from a member that has the data of that backup.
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
        return options  # the caller reports what is wrong with etcd
    first = [health.endpoint for health in located.values() if health.problem is None]
    return replace(options, endpoints=tuple(dict.fromkeys((*first, *options.endpoints))))
