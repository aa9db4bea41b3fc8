"""etcd's default limits. Times are in seconds."""

from typing import Final

MAX_REQUEST_BYTES: Final = 1_572_864
MAX_OPERATIONS: Final = 128
"""The most operations in one transaction."""
MAXIMUM_TTL: Final = 9_000_000_000
"""The longest TTL of a lease."""
ELECTION_TIMEOUT: Final = 1.0
PROGRESS_INTERVAL: Final = 600.0
"""The time between two progress notifications on a watch stream."""
SNAPSHOT_COUNT: Final = 10_000
"""A checkpoint is made after this many log entries."""
