"""Encodes the configuration changes that backstay only reads."""

from backstay.formats import protowire
from backstay.formats.raft import ConfChangeV2


def encode_conf_change_v2(change: ConfChangeV2) -> bytes:
    """raftpb.ConfChangeV2, the data of an entry."""
    steps = (
        protowire.bytes_field(2, protowire.int_field(1, step.kind) + protowire.int_field(2, step.node_id))
        for step in change.steps
    )
    return protowire.int_field(1, change.transition) + b"".join(steps) + protowire.optional_bytes(3, change.context)
