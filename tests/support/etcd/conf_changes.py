"""An encoder for the Raft configuration changes that backstay itself only decodes."""

from backstay.formats import protowire
from backstay.formats.raft import ConfChangeV2


def encode_conf_change_v2(change: ConfChangeV2) -> bytes:
    """Encode `change` as a `raftpb.ConfChangeV2` message for use as the data of a Raft entry."""
    steps = (
        protowire.bytes_field(2, protowire.int_field(1, step.kind) + protowire.int_field(2, step.node_id))
        for step in change.steps
    )
    return protowire.int_field(1, change.transition) + b"".join(steps) + protowire.optional_bytes(3, change.context)
