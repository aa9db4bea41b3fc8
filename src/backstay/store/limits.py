"""etcd's default limits. Durations are in seconds."""

from typing import Final

MAX_REQUEST_BYTES: Final = 1_572_864
MAX_OPERATIONS: Final = 128
"""The maximum number of operations in a transaction."""
MAXIMUM_TTL: Final = 9_000_000_000
"""The maximum TTL of a lease, in seconds."""
ELECTION_TIMEOUT: Final = 1.0
PROGRESS_INTERVAL: Final = 600.0
"""The interval between progress notifications on a watch stream, in seconds."""
SNAPSHOT_COUNT: Final = 10_000
"""The number of WAL entries after which a checkpoint is taken."""
