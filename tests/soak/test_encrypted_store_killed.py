"""100,000 writes of every kind to an encrypted store that is killed again and again: no file ever has a plain value."""

import os
from pathlib import Path

import grpc

from backstay.etcd.pb import election_pb2 as election
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.formats import requests
from backstay.formats.requests import Compare, CompareTarget, Message, Operation
from backstay.store.encryption.key_file import new_key_file
from backstay.testing import Etcd
from tests.model import wire
from tests.support.server.encrypted_store import MARKER, plain_values

WRITES, KILLS, AT_ONCE = 100_000, 20, 32
LEASE = 7


def write(number: int) -> Message:
    """Puts, deletions, and transactions whose conditions and other branch have values that must not be logged."""
    key, value = b"/registry/pods/%d" % (number % 997), MARKER + b"-%d" % number
    if number % 10 == 3:
        return requests.DeleteRange(key)
    if number % 10 < 7:
        return requests.Put(key, value, lease=LEASE * (number % 5 == 0))
    condition = Compare(target=CompareTarget.VALUE, key=key, value=MARKER + b"-%d" % (number - 997))
    return requests.Txn(
        (condition,), (Operation(put=requests.Put(key, value)),), (Operation(put=requests.Put(b"else", value)),)
    )


def campaign(channel: grpc.Channel, number: int) -> None:
    """Win an election, whose proclamation is a value too."""
    call = channel.unary_unary(
        "/v3electionpb.Election/Campaign",
        request_serializer=election.CampaignRequest.SerializeToString,
        response_deserializer=election.CampaignResponse.FromString,
    )
    call(election.CampaignRequest(name=b"house-%d" % number, lease=LEASE, value=MARKER), timeout=wire.SECONDS)


def test_no_file_of_a_killed_store_has_a_plain_value(tmp_path: Path) -> None:
    data, file = tmp_path / "data", tmp_path / "keys"
    file.write_text(new_key_file(os.urandom(32)))
    with Etcd(data, flags={"encryption-config": str(file), "snapshot-count": "1000"}) as etcd:
        for number in range(KILLS):
            with grpc.insecure_channel(etcd.address) as channel:
                if number == 0:
                    wire.ask(channel, requests.LeaseGrant(100_000, LEASE))
                campaign(channel, number)
                for first in range(0, WRITES // KILLS, AT_ONCE):
                    calls = [
                        wire.begin(channel, write(number * (WRITES // KILLS) + first + each)) for each in range(AT_ONCE)
                    ]
                    assert not [found for found in map(wire.end, calls) if isinstance(found, str)]
                newest = wire.ask_raw(channel, "KV/Range", rpc.RangeRequest(key=b"else"), rpc.RangeResponse)
                assert newest.kvs[0].value.startswith(MARKER)
                wire.ask(channel, requests.Compaction(newest.header.revision - 100))
                if number % 4 == 0:
                    wire.ask_raw(channel, "Maintenance/Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse)
            etcd.kill()
            assert not plain_values(data), f"after kill {number}"
            etcd.start()
