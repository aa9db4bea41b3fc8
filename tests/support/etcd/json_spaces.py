"""The spaces that Go's protobuf varies on purpose, by a hash of the program. They differ between two builds of one etcd."""

import re

_STRING_OR_COMMA = re.compile(r'("(?:[^"\\]|\\.)*")|, ')


def with_stable_spaces(text: str) -> str:
    """`text`, which contains JSON of etcd's gateway, without a space after its commas and with an ordinary one after `proto:`."""
    return _STRING_OR_COMMA.sub(lambda found: found[1] or ",", text).replace("proto:\u00a0", "proto: ")
