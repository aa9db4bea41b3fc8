"""CRC-32C (Castagnoli, reflected 0x82F63B78, init and final xor 0xFFFFFFFF), the checksum that etcd uses in its WAL and
for HashKV.

The checksum can be computed incrementally: `extend(extend(0, a), b) == extend(0, a + b)`.

    "123456789" -> e3069283        "key" -> 1084519789 (the HashKV of an empty database)
"""

import google_crc32c


def extend(checksum: int, data: bytes) -> int:
    """Return the CRC-32C `checksum` updated with `data`.

    `data` must be `bytes` because the C extension rejects memory views. Slices of a memory-mapped file are already
    `bytes`.
    """
    return int(google_crc32c.extend(checksum, data))


def crc32c(data: bytes) -> int:
    """Return the CRC-32C of `data`."""
    return extend(0, data)
