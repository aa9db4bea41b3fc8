"""Helpers for `make test-cluster` that control a host of a real kubeadm cluster (`tools/cluster`).

    host.type(FRIDAY, "sudo backstay doctor")   # runs a command that must appear on that documentation page
    with scenario.outage(host): ...             # records the keys before and after, and the time until /readyz

etcd's contents are always read with the real etcdctl.
"""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import backstay
from tests.support.incidents.busy_machine import are_slow
from tools.cluster.disks import READY
from tools.cluster.guest import WAIT_SECONDS, Guest, Result
from tools.cluster.images import PAUSE, REGISTRY

ROOT = Path(__file__).resolve().parents[3]
MANIFESTS = "/etc/kubernetes/manifests"
ETCD_MANIFEST = f"{MANIFESTS}/etcd.yaml"
FIGURES = "figures"
"""The name of the test report property that holds a row for the summary table."""
_SHORT_LIVED = re.compile(
    r"/registry/(events|leases|masterleases|pods|apiextensions|secrets/kube-system/(bootstrap|kubeadm-certs))|compact_rev_key"
)
"""Matches the keys to ignore when checking for lost data. Most of them belong to objects that Kubernetes creates and
deletes automatically, such as bootstrap tokens.
"""
_TIMED_REQUESTS = (
    "api '/readyz?request=[1-9999]' --rate 3/s --output /dev/null --no-show-error "
    "--write-out '%{stderr}%{http_code} %{time_total}\\n' 2>&1 | grep '^[0-9]'"
)
_SHOP = f"""\
{{apiVersion: v1, kind: Namespace, metadata: {{name: production}}}}
---
{{apiVersion: v1, kind: ConfigMap, metadata: {{name: settings, namespace: production}}, data: {{colour: blue}}}}
---
{{apiVersion: v1, kind: Secret, metadata: {{name: word, namespace: production}}, stringData: {{word: open}}}}
---
apiVersion: v1
kind: Service
metadata: {{name: web, namespace: production}}
spec: {{selector: {{app: web}}, ports: [{{port: 80}}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web, namespace: production}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{{name: web, image: "{REGISTRY}/{PAUSE}", envFrom: [{{configMapRef: {{name: settings}}}}]}}]
"""


class Host:
    """A test VM with backstay installed."""

    def __init__(self, guest: Guest) -> None:
        self.guest, self.name = guest, guest.name
        self.run, self.check, self.until = guest.run, guest.check, guest.until
        self.url = f"https://{guest.address}:2379"
        self.readiness = READY

    def type(self, page: str, command: str, more: str = "", *, status: tuple[int, ...] = (0,), **own: str) -> Result:
        """Run a command from the manual, after checking that it appears on the page `page`. `more` is appended to the
        command, and any extra keyword arguments replace its placeholders.
        """
        assert command in (ROOT / page).read_text("utf-8"), f"{page} does not print `{command}`"
        for printed, ours in own.items():
            command = command.replace(printed, ours)
        result = self.run(f"{command} {more}".strip())
        assert result.status in status, result
        return result

    def type_until_quiet(self, page: str, command: str, more: str = "") -> Result:
        """Repeat a `doctor` command until it exits with status 0.

        The test measures its own API requests during each attempt. If `doctor` reports a problem although those
        requests were fast and successful, the test fails because of the false alarm.
        """
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            client = self.guest.start(_TIMED_REQUESTS)
            result = self.type(page, command, more, status=(0, 3, 4))
            self.check("pkill --full '^curl .*readyz.request='")
            answers = [line.split() for line in client.result(WAIT_SECONDS).out.splitlines()]
            if result.status == 0:
                return result
            has_failed = any(status != "200" for status, _ in answers)
            assert has_failed or are_slow([float(seconds) for _, seconds in answers]), result
            assert time.monotonic() < deadline, result

    def backstay(self, words: str, *, status: tuple[int, ...] = (0,)) -> Any:
        """Run a backstay command and return its parsed JSON output."""
        result = self.run(f"sudo backstay {words} -o json")
        assert result.status in status, result
        return json.loads(result.out)

    def diagnosis(self) -> dict[str, Any]:
        """Run `doctor` and return its JSON report."""
        return self.backstay("doctor", status=(0, 3, 4))

    def until_cause(self, *causes: str, seconds: float = WAIT_SECONDS / 3) -> dict[str, Any]:
        """Poll `doctor` until it reports one of `causes`, and return that report. The kubelet takes a few seconds to
        notice a change.
        """
        deadline = time.monotonic() + seconds
        while (diagnosis := self.diagnosis())["cause"] not in causes:
            assert time.monotonic() < deadline, self.run("sudo backstay doctor --verbose")
        return diagnosis

    def until_ready(self) -> None:
        """Wait until this host's API server returns `ok` from /readyz."""
        self.until(self.readiness)

    def stored_keys(self) -> set[str]:
        """Return the keys in etcd, excluding those that match `_SHORT_LIVED`."""
        listed = self.until("ectl get '' --prefix --keys-only --dial-timeout 3s --command-timeout 10s")
        return {key for key in listed.split() if not _SHORT_LIVED.match(key)}

    def import_backstay(self) -> None:
        """Import backstay's container image into the host's containerd."""
        archive = f"backstay-{backstay.__version__}-image.tar"
        self.check(f"mv backstay-image.tar {archive}")
        self.type("docs/guide/install.md", f"sudo ctr -n k8s.io images import {archive}")

    def mail_alerts(self, configuration: str = "backstay.toml") -> None:
        """Configure email alerts and install a mock `sendmail`. The mock appends each email to a file in
        /var/lib/backstay, where the systemd unit has write access.
        """
        self.guest.write("/usr/sbin/sendmail", "#!/bin/sh\ncat >>/var/lib/backstay/mails\n")
        self.check(f"""chmod +x /usr/sbin/sendmail; sed -i '1i alert = "root@example.org"' {configuration}""")

    def save(self, path: str = "/backup/etcd.db") -> str:
        """Save a snapshot and return its path."""
        self.check(f"mkdir -p /backup; sudo backstay snapshot save {path}")
        return path

    def create(self, name: str) -> str:
        """Create a ConfigMap through the API server and return its etcd key."""
        body = json.dumps({"metadata": {"name": name}})
        self.check(
            f"api /api/v1/namespaces/default/configmaps -H Content-Type:application/json -d '{body}' -o /dev/null"
        )
        return f"/registry/configmaps/default/{name}"

    def open_shop(self) -> None:
        """Deploy the sample application in the `production` namespace and wait until its pod is running."""
        self.guest.write("shop.yaml", _SHOP)
        self.check("kubectl create --validate=false -f shop.yaml")
        self.until_rolled_out()

    def until_rolled_out(self) -> None:
        """Wait until the sample Deployment has rolled out, which shows that the controllers, scheduler and kubelet are working."""
        self.check("kubectl rollout status deployment/web -n production --timeout 10m")

    def set_flag(self, flag: str) -> None:
        """Add or replace a flag in etcd's manifest, as an administrator would in an editor."""
        name = flag.partition("=")[0]
        edit = rf"/^    - {name}=/d; s#^    - etcd$#&\n    - {flag}#"
        self.check(f"sed '{edit}' {ETCD_MANIFEST} >/run/edited; cat /run/edited >{ETCD_MANIFEST}")

    def until_etcd_has(self, flag: str) -> None:
        """Wait until etcd is running with `flag` and the API server is ready."""
        self.until(f"pgrep -f '^etcd .*{flag}' && ectl endpoint health")
        self.until_ready()

    def lose_data(self) -> None:
        """Delete etcd's data directory and kill etcd."""
        self.check("pkill -STOP -x etcd; rm -rf /var/lib/etcd; pkill -KILL -x etcd")

    def destroy_database(self) -> None:
        """Overwrite the start of etcd's database and kill etcd."""
        overwrite = "dd if=/dev/urandom of=/var/lib/etcd/member/snap/db bs=4096 count=400 conv=notrunc"
        self.check(f"pkill -STOP -x etcd; {overwrite}; pkill -KILL -x etcd")

    def checksums(self, *paths: str) -> str:
        """Return a listing of the name, owner, mode and SHA-256 of every file under `paths`."""
        places = " ".join(paths)
        return self.check(f"find {places} -printf '%p %u %m\\n' | sort; find {places} -type f | sort | xargs sha256sum")


Boot = Callable[..., list[Host]]
"""The type of the `boot` fixture."""


class Scenario:
    """Collects a test's measurements for the summary of `make test-cluster`."""

    def __init__(self, record: Callable[[str, object], None]) -> None:
        self._record = record
        self.before: set[str] = set()
        self.after: set[str] = set()
        self._begun = time.monotonic()

    @contextmanager
    def outage(self, host: Host, name: str = "", *, before: set[str] | None = None) -> Iterator[None]:
        """Wrap a block that breaks the cluster and repairs it. Afterwards, wait until the API server on `host` is
        ready, and record the duration of the outage and the number of lost keys.

        If the cluster is already down, pass its original keys as `before`.
        """
        self.before = before or host.stored_keys()
        self.begin_repair()
        yield
        host.until_ready()
        seconds = time.monotonic() - self._begun
        self.after = host.stored_keys()
        self._record(FIGURES, (name, len(self.before), len(self.after), len(self.lost), round(seconds)))

    def begin_repair(self) -> None:
        """Restart the timer that measures the time until /readyz succeeds."""
        self._begun = time.monotonic()

    @property
    def lost(self) -> set[str]:
        """The keys that existed before the outage but not after it."""
        return self.before - self.after


def assert_three_equal_voters(hosts: list[Host]) -> None:
    for host in hosts:
        host.until_ready()
    members = hosts[0].until("ectl member list").splitlines()
    assert sorted((each.split(", ")[2], each.split(", ")[-1]) for each in members) == [(h.name, "false") for h in hosts]
    revision = hosts[0].until("ectl get x -w fields | awk '/Revision/{print $3; found=1} END{exit !found}'").strip()
    hashes = {host.until(f"ectl endpoint hashkv --rev {revision}").split(", ")[1] for host in hosts}
    assert len(hashes) == 1
