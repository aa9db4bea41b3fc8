"""The extension reads and encodes single requests as its twins in Python do."""

import random

import pytest

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats.mvcc import KeyValue
from backstay.formats.requests.kubernetes_update import recognise_update, recogniser
from backstay.runtime import native
from backstay.server.handler.watch_messages import encode_events
from backstay.store.engine import log_entries
from backstay.store.watch import WatchEvent

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")


def test_both_recognise_the_same_bodies() -> None:
    chance = random.Random(1)
    recognised = 0
    for _ in range(4_000):
        key = b"k" * chance.choice([0, 1, 40, 127, 128, 300])
        value = b"v" * chance.choice([0, 1, 90, 130, 17_000])
        compare = rpc.Compare(target=rpc.Compare.MOD, key=key, mod_revision=chance.choice([0, 1, 127, 128, 1 << 40]))
        put = rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=chance.choice([0, 0, 0, 7])))
        read = [rpc.RequestOp(request_range=rpc.RangeRequest(key=key))] * chance.choice([0, 1, 1, 2])
        body = bytearray(rpc.TxnRequest(compare=[compare], success=[put], failure=read).SerializeToString())
        if chance.random() < 0.5:
            body[chance.randrange(min(len(body), 60))] ^= 1 << chance.randrange(8)
        found = recogniser()(bytes(body))
        assert found == recognise_update(bytes(body)), bytes(body[:80])
        recognised += found is not None
    assert recognised > 500


@pytest.mark.parametrize("key", [b"k", b"k" * 128])
@pytest.mark.parametrize("value", [b"", b"v", b"v" * 20_000])
@pytest.mark.parametrize("number", [1, 1 << 63])
def test_both_make_the_same_entries(key: bytes, value: bytes, number: int) -> None:
    assert native.extension.encode_put(key, value, number) == log_entries.encode_put(key, value, number)
    assert native.extension.encode_entry(0x32, value, number) == log_entries.encode_entry(0x32, value, number)


def test_both_encode_the_same_events(monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(1)

    def item() -> KeyValue:
        key, value = b"k" * chance.choice([1, 130]), b"v" * chance.choice([0, 1, 130, 20_000])
        numbers = [chance.choice([0, 1, 300, 1 << 40, (1 << 63) - 1]) for _ in range(4)]
        return KeyValue(key, *numbers[:3], value, chance.choice([0, 0, numbers[3], -5]))

    def event() -> WatchEvent:
        return WatchEvent(chance.random() < 0.3, item(), item() if chance.random() < 0.5 else None)

    all_events = [tuple(event() for _ in range(chance.choice([0, 1, 1, 5]))) for _ in range(300)]
    natively = list(map(encode_events, all_events))
    monkeypatch.setattr(native, "absent", "a test turned it off")
    assert list(map(encode_events, all_events)) == natively
