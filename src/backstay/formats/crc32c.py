"""CRC-32C (Castagnoli, reflected 0x82F63B78, init and final xor 0xFFFFFFFF), the checksum that etcd uses in its log and for HashKV.

A CRC can be continued: `extend(extend(0, a), b) == extend(0, a + b)`.

    "123456789" -> e3069283        "key" -> 1084519789 (the HashKV of an empty store)
"""

import google_crc32c


def extend(checksum: int, data: bytes) -> int:
    """Continue the CRC-32C `checksum` with `data`.

    It accepts only `bytes`: the C extension refuses memory views, and slices of a mapped file are bytes anyway.
    """
    return int(google_crc32c.extend(checksum, data))


def crc32c(data: bytes) -> int:
    """The CRC-32C of `data`."""
    return extend(0, data)
