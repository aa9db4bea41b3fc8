"""Backups on a real kubeadm node, typed as the guides print them: by hand, by systemd, by the CronJob and by the chart."""

import backstay
from tests.support.kubernetes.real_cluster import ETCD_MANIFEST, Boot, Host, Scenario
from tools.cluster.images import REGISTRY
from tools.cluster.root import INSTALLED
from tools.image.facts import image_name

README, HELM, UNDELETE = "README.md", "docs/guide/helm.md", "docs/guide/undelete.md"
ETCD_IMAGE = f"etcd:{INSTALLED.etcd}-0"


DRILLED = f"etcd {INSTALLED.etcd} started and returned all data"


def set_up(host: Host) -> None:
    """Nightly backups in two places, of which three are kept."""
    host.check("mkdir -p /mnt/nas; mount -t tmpfs nas /mnt/nas")
    host.type(README, "sudo backstay config init --to /mnt/backups --to /mnt/nas", "--schedule 02:00 --keep-daily 3")


def backups(host: Host, repository: str = "near") -> list[str]:
    return [point["id"] for point in host.backstay(f"list {repository}")]


def test_a_snapshot_is_drilled_by_a_real_etcd_wherever_the_node_has_one(host: Host) -> None:
    assert host.run("command -v etcd").status != 0, "a kubeadm node has etcd only in its image"
    assert host.diagnosis()["cause"] == "none"
    assert "Verified: " in host.type(README, "sudo backstay snapshot save backup.db").out

    def drill(*status: int) -> str:
        return host.type(README, "sudo backstay drill backup.db", status=status or (0,)).text

    assert "to a temporary etcd and verified" in drill(), "with the program of the running process"

    host.check(f"mv {ETCD_MANIFEST} .")
    host.until("! pgrep -x etcd")
    assert "to a temporary etcd and verified" in drill(), "with containerd's image"

    host.check("systemctl stop kubelet; pkill -KILL '^kube-'")
    host.check("for image in $(ctr -n k8s.io images ls -q); do ctr -n k8s.io images rm --sync $image; done")
    without = drill(3)
    assert "passed" not in without
    assert "--etcd" in without

    host.check(f"systemctl start docker; docker load -i images/{ETCD_IMAGE.replace(':', '-')}.tar")
    assert f"{REGISTRY}/etcd" in host.check("docker images")
    assert "to a temporary etcd and verified" in drill(), "with docker's image"


def test_the_timer_saves_drills_and_deletes(host: Host) -> None:
    set_up(host)
    started = host.type(README, "sudo backstay deploy systemd --start").text
    assert "saved to 2 of 2 repositories" in started
    assert started.count(DRILLED) == 1, "inside the sandbox of the unit"
    assert started.count(f"identical to the file just tested with etcd {INSTALLED.etcd}") == 1
    (first,) = backups(host)
    created = host.create("later")

    for night in (2, 3, 4, 5):  # the fourth backup marks the first one, and the fifth deletes it
        host.check("date -s '+2 days'")
        host.until(f"test $(journalctl -u backstay-etcd | grep -c 'saved to 2 of 2') = {night}", 300)
        host.until("systemctl is-active backstay-etcd | grep inactive")
    assert "deleted: 1 backup" in host.check("journalctl -u backstay-etcd -o cat")
    assert len(backups(host)) == len(backups(host, "far")) == 3
    assert first not in backups(host)
    assert host.backstay("status")[0]["rto"]["measured_by"]["level"] == "drilled"
    host.check("sudo backstay restore near --to back.db")
    assert created in host.check(f"backstay keys back.db {created}")


def test_the_cronjob_saves_drills_and_deletes_and_the_chart_takes_it_over(host: Host) -> None:
    set_up(host)
    host.import_backstay()
    host.check(f"backstay deploy cronjob --image {image_name()} | kubectl apply --validate=false -f -")
    host.check("""kubectl patch cronjob backstay-etcd -n kube-system -p '{"spec": {"suspend": true}}'""")
    logs = []
    for night in range(5):
        host.check("date -s '+2 days'")
        host.check(f"kubectl create job -n kube-system --from cronjob/backstay-etcd night-{night}")
        host.check(f"kubectl wait -n kube-system --for condition=complete job/night-{night} --timeout 5m")
        logs.append(host.check(f"kubectl logs -n kube-system job/night-{night}"))
    assert all(DRILLED in log for log in logs), "with the etcd of the node's image"
    assert "deleted: 1 backup" in logs[-1]
    assert len(backups(host)) == len(backups(host, "far")) == 3
    before = set(backups(host))

    host.type(
        HELM,
        f"helm install backstay backstay-{backstay.__version__}.tgz -n kube-system --take-ownership "
        "--set image.repository=registry.example/backstay --set-file configuration=backstay.toml",
        "--server-side=false",
        **{f"backstay-{backstay.__version__}.tgz": "./chart"},
    )
    host.type(HELM, "helm test backstay -n kube-system --logs", "--timeout 10m")
    assert set(backups(host)) - before


def test_a_deleted_namespace_comes_back_and_its_pods_run(host: Host, scenario: Scenario) -> None:
    host.open_shop()
    host.save("/backup/monday.db")
    with scenario.outage(host):
        host.check("kubectl delete namespace production --timeout 10m")
        scenario.begin_repair()
        lost = host.type(UNDELETE, "backstay kube lost --from monday.db", status=(0, 3), monday="/backup/monday")
        assert all(name in lost.out for name in ("settings", "word", "web"))
        host.type(
            UNDELETE,
            "backstay kube restore /backup/monday.db -n production --yes",
        )
    host.until_rolled_out()
    assert {key for key in scenario.lost if "/endpointslices/" not in key} == set(), "slices get new names"
    assert host.check("kubectl get secret word -n production -o jsonpath='{.data.word}' | base64 -d") == "open"


FAILING, WORKING = "Backups of etcd are failing", "Backups of etcd are succeeding again"


def start_unit(host: Host, later: str = "1 day") -> list[str]:
    """Run the unit when a backup is due. Returns the subjects of its alerts, except the daily one about the missing drill."""
    host.check(f"date -s '+{later}'; : >/var/lib/backstay/mails")
    host.run("systemctl start backstay-etcd")
    host.until("! systemctl list-jobs | grep backstay-etcd-failed")
    subjects = host.check("sed -n 's/^Subject: //p' /var/lib/backstay/mails").splitlines()
    return [subject for subject in subjects if subject != "Backups of etcd need attention"]


def test_the_timer_alerts_about_a_filling_disk_and_about_its_end(host: Host) -> None:
    host.check(f"mv {ETCD_MANIFEST} .")
    host.until("! pgrep -x etcd")
    host.check("mv /var/lib/etcd old; mkdir /var/lib/etcd; mount -t tmpfs -o size=1g,mode=700 etcd /var/lib/etcd")
    host.check(f"cp -a old/. /var/lib/etcd; mv etcd.yaml {ETCD_MANIFEST}")
    host.until_ready()
    set_up(host)
    host.mail_alerts()
    host.type(README, "sudo backstay deploy systemd --start")

    def mails_after(command: str, subject: str) -> str:
        """The timer alone starts the run that looks."""
        host.check(f": >/var/lib/backstay/mails; {command}; date -s '+6 minutes'")
        host.until(f"grep -q '^Subject: {subject}' /var/lib/backstay/mails", 300)
        return host.check("cat /var/lib/backstay/mails")

    fill = "fallocate -l $(($(df -B1 --output=avail /var/lib/etcd | tail -1) - 90000000)) /var/lib/etcd/other"
    assert "disk-low" in mails_after(fill, "etcd health check failed for cluster etcd")
    assert "disk-low" in host.run("sudo backstay status -o json").out
    mails_after("rm /var/lib/etcd/other", "The etcd problem in cluster etcd is resolved")


def test_a_dead_share_and_a_killed_run_alert(boot: Boot) -> None:
    (host,) = boot("node")
    host.check("systemctl stop kubelet; systemd-run backstay serve --data-dir /var/lib/store")
    host.until("curl -fs http://127.0.0.1:2379/health")
    host.check("mkdir -p /export /mnt/nas; echo '/export /mnt/nas none bind,nofail' >>/etc/fstab")
    host.check("systemctl daemon-reload; systemctl start mnt-nas.mount")
    host.type(
        README,
        "sudo backstay config init --to /mnt/backups --to /mnt/nas",
        "--schedule 02:00 --endpoints http://127.0.0.1:2379",
    )
    host.check("sed -i '/^maintain/d' backstay.toml")
    host.mail_alerts()
    host.type(README, "sudo backstay deploy systemd --start")
    host.check("systemctl stop backstay-etcd.timer")
    assert "no drill (restore test) has succeeded yet" in host.check("cat /var/lib/backstay/mails")

    host.check("systemctl stop mnt-nas.mount; sed -i.good 's#^/export .*#nas /mnt/nas nosuchfs nofail#' /etc/fstab")
    host.check("systemctl daemon-reload")
    assert start_unit(host) == [FAILING]
    host.check("systemctl is-failed mnt-nas.mount")
    assert len(backups(host)) == 2
    assert host.check("ls -A /mnt/nas") == ""
    host.check("mv /etc/fstab.good /etc/fstab; systemctl daemon-reload")
    assert start_unit(host) == [WORKING], "the unit mounts the share"

    wait = "until test -e /var/lib/backstay/clusters/etcd/attempt-agent; do sleep 0.1; done"
    host.check(f"systemd-run sh -c '{wait}; systemctl kill -s KILL --kill-whom main backstay-etcd'")
    assert start_unit(host) == [FAILING]
    assert "was killed" in host.check("cat /var/lib/backstay/mails")
    assert start_unit(host, "5 minutes") == [WORKING]

    drop_ins = "/run/systemd/system/backstay-etcd.service.d"
    host.check(f"mkdir -p {drop_ins}")
    host.guest.write(f"{drop_ins}/broken.conf", "[Service]\nBindPaths=/missing\n")
    host.check("systemctl daemon-reload")
    assert start_unit(host) == [FAILING], "the sandbox cannot start"
    assert "226" in host.check("cat /var/lib/backstay/mails")
    host.check(f"rm -r {drop_ins}; systemctl daemon-reload")
    assert start_unit(host) == [WORKING]

    host.check("systemctl start backstay-etcd.timer; backstay deploy systemd --remove")
    assert "backstay-etcd" not in host.check("systemctl list-timers --all; ls -R /etc/systemd/system")
