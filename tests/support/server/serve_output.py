"""Helpers that read the log and stored values of a running `backstay serve`."""

import json

from backstay.testing import Etcd


def log_of(etcd: Etcd) -> list[dict[str, object]]:
    return [json.loads(line) for line in etcd.log.splitlines()]


def value_of(etcd: Etcd, key: bytes) -> bytes | None:
    with etcd.client() as client:
        found = client.kv.get(key)
    return found.value if found is not None else None
