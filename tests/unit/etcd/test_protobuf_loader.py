"""The classes of etcd's messages, in a process of their own: protobuf chooses its implementation once."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

CODE = """
from google.protobuf.internal import api_implementation
from backstay.etcd.pb import election_pb2, kv_pb2, rpc_pb2 as rpc
put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"a", value=b"1"))
message = rpc.TxnRequest(compare=[rpc.Compare(key=b"a", target=rpc.Compare.MOD, mod_revision=0)], success=[put])
assert rpc.TxnRequest.FromString(message.SerializeToString()) == message
assert message.compare[0].WhichOneof("target_union") == "mod_revision"
assert election_pb2.LeaderResponse(kv=kv_pb2.KeyValue(key=b"a")).kv.key == b"a"
assert rpc.CORRUPT == 2 and not hasattr(rpc, "Missing")
assert "PutRequest" in vars(rpc) and "AlarmRequest" not in vars(rpc)
print(api_implementation.Type())
"""


@pytest.mark.parametrize("implementation", ["upb", "python"])
def test_classes_are_made_on_first_use_with_each_implementation_of_protobuf(implementation: str) -> None:
    source = Path(__file__).resolve().parents[3] / "src"
    environment = {
        **os.environ, "PYTHONPATH": str(source), "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": implementation
    }  # fmt: skip
    done = subprocess.run(
        [sys.executable, "-c", CODE], capture_output=True, text=True, env=environment, timeout=60, check=True
    )
    assert done.stdout.strip() == implementation
