"""Messages that a client has packed with gzip, as grpcio passes them on. `native/src/wire/compression.rs` has the same tests."""

import gzip

from backstay.server.grpcio.calls import DAMAGED, decompressed


def test_decompression_works_up_to_the_limit() -> None:
    packed = gzip.compress(bytes(1000))
    assert decompressed(packed, 1000) == bytes(1000)
    assert decompressed(gzip.compress(b""), 30) == b""
    assert decompressed(packed, 999) == (8, "grpc: received message after decompression larger than max 999")
    assert decompressed(bytes(1000), 999) == (8, "grpc: received message larger than max (1000 vs. 999)")


def test_truncated_data_and_trailing_bytes_are_damage() -> None:
    packed = gzip.compress(b"message")
    assert {decompressed(packed[:length], 1000) for length in range(2, len(packed))} == {DAMAGED}
    assert decompressed(packed + b"x", 1000) == DAMAGED
