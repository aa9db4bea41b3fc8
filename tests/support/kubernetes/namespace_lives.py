"""Creates and deletes namespaces directly in a real etcd, imitating the writes of the API server and controllers at a
pace set by the test.
"""

import json
from collections.abc import Callable
from datetime import datetime, timedelta

from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import prefix_end
from tests.support.kubernetes.small_cluster import Json, key_of, made


class Namespaces:
    """Simulates namespace lifecycles in the etcd that `client` is connected to."""

    def __init__(self, client: Client, now: Callable[[], datetime]) -> None:
        self.client = client
        self._now = now

    def create(self, name: str, config_maps: int = 2, *, days_ago: float = 0) -> None:
        created = f"{self._now() - timedelta(days=days_ago):%Y-%m-%dT%H:%M:%SZ}"
        self.put(made("Namespace", name, metadata={"creationTimestamp": created, "uid": f"{name}-{created}"}))
        for number in range(config_maps):
            self.put(made("ConfigMap", f"c{number}", namespace=name))

    def put(self, obj: Json) -> None:
        self.client.kv.put(key_of(obj).encode(), json.dumps(obj).encode())

    def has(self, key: str) -> bool:
        return self.client.kv.get(f"/registry/{key}".encode()) is not None

    def mark(self, key: str) -> None:
        """Mark an object for deletion by setting its `deletionTimestamp`."""
        stored = self.client.kv.get(f"/registry/{key}".encode())
        assert stored is not None
        obj = json.loads(stored.value)
        obj["metadata"]["deletionTimestamp"] = f"{self._now():%Y-%m-%dT%H:%M:%SZ}"
        self.client.kv.put(stored.key, json.dumps(obj).encode())

    def remove(self, prefix: str) -> None:
        """Delete all keys that start with `/registry/` followed by `prefix`."""
        start = f"/registry/{prefix}".encode()
        self.client.kv.delete_range(start, range_end=prefix_end(start))

    def delete(self, name: str, *, is_stuck: bool = False) -> None:
        self.mark(f"namespaces/{name}")
        self.remove(f"configmaps/{name}/")
        self.remove(f"secrets/{name}/")
        if not is_stuck:
            self.client.kv.delete_range(f"/registry/namespaces/{name}".encode())

    def compact(self) -> None:
        self.client.kv.compact(self.client.kv.put(b"compact_rev_key", b"").header.revision, physical=True)
