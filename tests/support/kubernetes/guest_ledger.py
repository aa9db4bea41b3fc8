"""Tracks the writes acknowledged by an etcd in a test VM, using the real etcdctl to write and verify them."""

from typing import Any

from tests.support.kubernetes.real_cluster import Host

QUOTA_BYTES = 4 << 20


class Ledger:
    """The set of keys written to an etcd in a test VM. `etcdctl` is the command prefix that connects to that etcd."""

    def __init__(self, host: Host, options: str) -> None:
        self.etcdctl = f"/opt/judge/etcdctl --dial-timeout 20s --command-timeout 30s {options}"
        self.keys: set[str] = set()
        self._host = host

    def write(self, name: str) -> set[str]:
        """Write ten keys and return them."""
        keys = {f"/app/{name}/{number}" for number in range(10)}
        puts = "".join(f"put {key} {name}\\n" for key in sorted(keys))
        self._host.until(f"printf '\\n{puts}\\n\\n' | {self.etcdctl} txn", 300)
        self.keys |= keys
        return keys

    def fill_quota(self) -> None:
        put = f"head -c 900000 /dev/zero | {self.etcdctl} put /large"
        self._host.until(f"for _ in 1 2 3; do {put}; done 2>&1 | grep 'database space exceeded'", 300)
        self._host.check(f"{self.etcdctl} del /large")  # The key's old revisions still fill the database.

    def lost(self) -> set[str]:
        return self.keys - set(self._host.until(f"{self.etcdctl} get /app/ --prefix --keys-only", 300).split())

    def assert_agrees(self, report: Any, lost: set[str]) -> None:
        """Assert that exactly the keys in `lost` are missing and that the recovery report is consistent with this."""
        assert self.lost() == lost
        assert report["lost_nothing"] == (not lost)
        assert report["keys"] == len(self._host.check(f"{self.etcdctl} get / --prefix --keys-only").split())
        assert report["proof"] == "quarantine"
        self.keys -= lost
