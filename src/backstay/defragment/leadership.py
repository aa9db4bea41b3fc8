"""Transfer leadership away from a member that is about to be defragmented, at a time when writes are unlikely to be lost."""

from backstay.defragment.plan import Round, Turn
from backstay.defragment.rules import transfers_leadership
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

_SAMPLE_SECONDS = 0.5
_IDLE_SECONDS = 0.25
_POLL_SECONDS = 0.001


def hand_over(options: ConnectionOptions, planned: Round, leader: Turn, clock: Clock, *, must_follow: bool) -> str:
    """Transfer leadership to another member in `planned`. Return the new leader's name, or an empty string if
    leadership was not transferred.
    """
    successor = next((turn for turn in planned.turns if not turn.is_leader), None)
    if successor is None or successor.member_id is None or planned.has_no_space:
        return ""
    with Client(options.only(leader.endpoint), clock=clock) as client:
        first = client.maintenance.status().raft_index
        clock.sleep(_SAMPLE_SECONDS)
        last = client.maintenance.status().raft_index
        if not transfers_leadership((last - first) / _SAMPLE_SECONDS, must_follow=must_follow):
            return ""
        # Transfer leadership just after the next commit, because a client that writes at regular intervals is idle at
        # that moment.
        for _ in poll(clock, timeout=_IDLE_SECONDS, interval=_POLL_SECONDS):
            if client.maintenance.status().raft_index != last:
                break
        client.maintenance.move_leader(successor.member_id)
    return successor.name
