"""One service of compose under a real docker: no published port, settings in variables, and a user other than root."""

from tests.support.kubernetes.guest_ledger import QUOTA_BYTES, Ledger
from tests.support.kubernetes.real_cluster import Boot
from tools.cluster.disks import WITHOUT_KUBELET
from tools.cluster.images import REGISTRY
from tools.cluster.root import INSTALLED

GUIDE = "docs/guide/containers.md"
IMAGE = f"quay.io/coreos/etcd:v{INSTALLED.etcd}"
VOLUME = "/var/lib/docker/volumes/app_data/_data"
ADDRESS = "docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' app_etcd_1"
PROJECT = f"""\
version: "3"
volumes: {{data: {{}}}}
services:
  etcd:
    image: {IMAGE}
    command: etcd
    user: "1001"
    restart: always
    volumes: ["data:/etcd"]
    environment:
      ETCD_DATA_DIR: /etcd
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2379
      ETCD_QUOTA_BACKEND_BYTES: "{QUOTA_BYTES}"
"""
INSTALL = f"""\
for package in docker-compose_*.deb python3-*.deb; do dpkg -x $package /; done
systemctl start docker
docker load -i images/etcd-{INSTALLED.etcd}-0.tar; docker load -i images/pause-3.10.tar
docker tag {REGISTRY}/etcd:{INSTALLED.etcd}-0 {IMAGE}
cd /opt/app; docker-compose up --no-start; chown 1001 {VOLUME}; chmod 700 {VOLUME}; docker-compose start
"""
DAMAGE = f"""\
pkill -STOP -x etcd; dd if=/dev/urandom of={VOLUME}/member/snap/db bs=4096 count=400 conv=notrunc; pkill -KILL -x etcd
"""


def test_a_service_is_backed_up_and_one_command_ends_each_accident(boot: Boot) -> None:
    (host,) = boot("node", WITHOUT_KUBELET)
    host.guest.write("/opt/app/docker-compose.yml", PROJECT)
    host.check(INSTALL)
    ledger = Ledger(host, f"--endpoints $({ADDRESS}):2379")
    ledger.write("first")

    # Backups, also after the container has got another address
    assert host.diagnosis()["cause"] == "none"
    host.type(GUIDE, "sudo backstay snapshot save backup.db", "&& rm backup.db")
    host.type(GUIDE, "sudo backstay config init --to /mnt/backups")
    address = host.check(ADDRESS)
    host.check(
        f"docker stop app_etcd_1; docker run -d --network app_default {REGISTRY}/pause:3.10; docker start app_etcd_1"
    )
    assert host.check(ADDRESS) != address
    ledger.write("moved")
    host.type(GUIDE, "sudo backstay deploy systemd --start")
    assert host.backstay("status", status=(0, 3))[0]["rto"]["measured_by"]["level"] == "drilled"
    host.check("systemctl stop backstay-etcd.timer")

    # A full quota
    ledger.fill_quota()
    assert host.diagnosis()["cause"] == "quota-exceeded"
    host.type(GUIDE, "sudo backstay doctor --fix", "--yes", status=(0, 3))
    ledger.write("after-quota")

    # A damaged database
    host.check(DAMAGE)
    assert host.diagnosis()["next_command"].endswith("backstay recover")
    report = host.backstay("recover --yes")
    ledger.assert_agrees(report, lost=set())
    assert "kube" not in str(report["reminders"])

    # All data is lost, and etcd has begun an empty cluster
    unsaved = ledger.write("unsaved")
    host.check(f"docker stop app_etcd_1; rm -r {VOLUME}/* {VOLUME}.*; docker start app_etcd_1")
    host.until_cause("cluster-emptied")
    ledger.assert_agrees(host.backstay("recover --yes --cluster-name default"), lost=unsaved)

    # Somebody starts the container while it must not run
    host.backstay("recover --stand-by --yes")
    before = host.checksums(VOLUME)
    host.check("docker start app_etcd_1")
    host.until("docker logs --tail 5 app_etcd_1 2>&1 | grep 'both member and proxy'", 120)
    assert host.checksums(VOLUME) == before
    host.backstay("recover --rollback --yes")
    assert ledger.lost() == set()
