"""A host that is too small for its drill, under a real memory limit. It has an etcd, but no Kubernetes."""

import quopri

import pytest

from tests.support.kubernetes.real_cluster import Boot, Host
from tools.cluster.disks import WITHOUT_KUBELET

UNIT = "backstay-etcd"
_FILL = """\
import base64, json, sys, urllib.request
for batch in range(int(sys.argv[1]) // 100):
    keys = (b"/%d/%d/" % (batch, number) + b"x" * 1000 for number in range(100))
    puts = [{"request_put": {"key": base64.b64encode(key).decode()}} for key in keys]
    urllib.request.urlopen("http://127.0.0.1:2379/v3/kv/txn", json.dumps({"success": puts}).encode()).read()
"""
"""With 50,000 such long keys, the etcd of a drill needs more memory than backstay."""
_SHRINK = f"""\
import contextlib, pathlib, time
group = pathlib.Path("/sys/fs/cgroup/system.slice/{UNIT}.service")
while not time.sleep(0.1):
    with contextlib.suppress(OSError, ValueError):
        processes = [pathlib.Path("/proc", pid) for pid in (group / "cgroup.procs").read_text().split()]
        largest = max(processes, key=lambda process: int((process / "statm").read_text().split()[1]))
        if (largest / "comm").read_text().strip() == "etcd":
            (group / "memory.max").write_text("120M")
"""
"""Lowers the limit once the etcd of a drill is the largest process, so that the kernel must kill it.

No fixed limit does that each time: at 150 MiB, some drills are not begun, some are killed, and some pass.
"""


def set_up(host: Host, keys: int) -> None:
    """Nightly backups, of which three are kept. The first one is drilled without a limit."""
    host.check("cp /opt/judge/etcd /usr/local/bin; systemd-run etcd --data-dir /var/lib/etcd")
    host.until("/opt/judge/etcdctl endpoint health")
    host.guest.write("fill.py", _FILL)
    host.check(f"python3 fill.py {keys}")
    policy = "--schedule 02:00 --keep-daily 3 --no-archive"
    host.check(f"backstay config init --endpoints http://127.0.0.1:2379 --to /mnt/backups {policy}")
    host.mail_alerts()
    assert "returned all data" in host.check("backstay deploy systemd --start 2>&1")
    host.check(f"systemctl stop {UNIT}.timer")


@pytest.mark.parametrize(
    ("keys", "limit", "kills_all", "is_killed"),
    [(100, "80M", False, False), (50_000, "400M", False, True), (50_000, "400M", True, True)],
    ids=["the drill is not begun", "its etcd is killed", "the whole run is killed, as in a pod"],
)
def test_it_keeps_its_backups_and_its_retention_and_says_what_to_do(
    boot: Boot, keys: int, limit: str, kills_all: bool, is_killed: bool
) -> None:
    (host,) = boot("node", WITHOUT_KUBELET)
    set_up(host, keys)
    settings = f"[Service]\nMemoryMax={limit}\n" + ("OOMPolicy=kill\n" if kills_all else "")
    host.guest.write(f"/etc/systemd/system/{UNIT}.service.d/small.conf", settings)
    host.guest.write("/run/shrink.py", _SHRINK)
    host.check("systemctl daemon-reload; systemd-run python3 /run/shrink.py")

    made = []
    data_files = []
    for _ in range(5):
        host.check("date -s '+2 days'")
        host.run(f"systemctl start {UNIT}")
        host.until(f"! systemctl list-jobs | grep {UNIT}")
        made.append(host.backstay("list near")[-1]["id"])
        data_files.append(len(host.check("find /mnt/backups/runs -type f").split()))

    assert ("Memory cgroup out of memory" in host.check("dmesg")) == is_killed
    assert len(set(made)) == 5
    drilled, *newest = host.backstay("list near")
    assert [backup["id"] for backup in newest] == made[-3:], f"beside {drilled['id']}, the last one that was drilled"
    assert data_files[-1] <= data_files[-2], "no less is deleted than is added"
    status = host.run("backstay status -v")
    assert status.status == 3, status
    assert "more memory" in status.out
    assert "drill-failed" not in status.out
    mails = quopri.decodestring(host.check("cat /var/lib/backstay/mails")).decode()
    assert "could not be run" in mails
    assert "more memory" in mails
    host.check("backstay restore near --to back.db")
