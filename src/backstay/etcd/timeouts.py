"""All default deadlines of the client, in one table.

`connection_options.py` reads them; define no deadline anywhere else. All values are seconds.
"""

from enum import Enum

DIAL = 2.0
"""Time to get a usable connection to one endpoint."""

COMMAND = 5.0
"""One ordinary call, like etcdctl's --command-timeout."""

LONG = 60.0
"""Calls that take longer in a larger store: Defragment, Hash, HashKV, physical compaction, moving the leader."""

STREAM_IDLE = 30.0
"""The longest pause in a stream that must keep sending (Snapshot); the stream has no total deadline."""

WATCH_RESUME = 60.0
"""How long a broken watch tries to reconnect."""

KEEPALIVE_INTERVAL = 30.0
"""The time between pings on a connection with open streams; etcd closes connections that ping more often than every 5 s."""

KEEPALIVE_TIMEOUT = 10.0
"""If a ping gets no answer within this time, the connection counts as dead."""

LEAST_KEEPALIVE_INTERVAL = 6.0
"""The shortest time between pings. It replaces any shorter setting, because etcd closes connections that ping too often."""

FAILOVER_KEEPALIVE_TIMEOUT = 3.0
"""With several endpoints, a program's client pings as often as it may, and leaves a member that is silent for this long."""

PROGRESS_INTERVAL = 1.0
"""A quiet watch that follows the progress asks for a report this often."""

PROBE = 1.0
"""The limit for each step that diagnoses a failed connection."""


class Deadline(Enum):
    """The kinds of deadlines that a method can have."""

    COMMAND = "command"
    LONG = "long"
    IDLE = "idle"
