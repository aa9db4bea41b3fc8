"""Normalises whitespace in etcd's JSON output. Go's protobuf library deliberately varies it based on a hash of the
binary, so it differs between builds of the same release.
"""

import re

_STRING_OR_COMMA = re.compile(r'("(?:[^"\\]|\\.)*")|, ')


def with_stable_spaces(text: str) -> str:
    """Normalise JSON from etcd's gRPC gateway. Remove the space after each comma outside strings, and replace the
    non-breaking space after `proto:` with an ordinary space.
    """
    return _STRING_OR_COMMA.sub(lambda found: found[1] or ",", text).replace("proto:\u00a0", "proto: ")
