"""The etcd client's default timeouts, in seconds.

`connection_options.py` reads these values. Do not define timeouts anywhere else.
"""

from enum import Enum

DIAL = 2.0
"""The timeout for establishing a connection to one endpoint."""

COMMAND = 5.0
"""The timeout for an ordinary request, like etcdctl's `--command-timeout`."""

LONG = 60.0
"""The timeout for requests that can take a long time on a large database: Defragment, Hash, HashKV, compaction and
leadership transfer.
"""

STREAM_IDLE = 30.0
"""The idle timeout for the Snapshot stream, which has no overall deadline."""

WATCH_RESUME = 60.0
"""How long a disconnected watch keeps trying to reconnect."""

KEEPALIVE_INTERVAL = 30.0
"""The interval between keepalive pings on a connection with open streams. etcd closes connections that ping more often
than every 5 s.
"""

KEEPALIVE_TIMEOUT = 10.0
"""How long to wait for a response to a keepalive ping before the connection is considered dead."""

LEAST_KEEPALIVE_INTERVAL = 6.0
"""The minimum keepalive interval. Shorter settings are raised to this value because etcd closes connections that ping
too often.
"""

FAILOVER_KEEPALIVE_TIMEOUT = 3.0
"""The keepalive timeout for applications that connect to several endpoints. Their clients ping at the minimum interval,
and fail over if a member does not respond within this time.
"""

PROGRESS_INTERVAL = 1.0
"""The interval at which an idle watch with `follows_progress` requests a progress notification."""

PROBE = 1.0
"""The timeout for each step in diagnosing a failed connection."""


class Deadline(Enum):
    """The category of timeout that applies to an RPC method."""

    COMMAND = "command"
    LONG = "long"
    IDLE = "idle"
