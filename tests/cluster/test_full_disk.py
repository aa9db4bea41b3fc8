"""A real kubeadm node with README's set-up and its real timer: the disk fills until etcd dies."""

import re
import time

import pytest

from tests.support.kubernetes.real_cluster import Boot, Host
from tests.support.referee.advice import printed_commands
from tests.support.referee.cluster_stage import ClusterStage
from tests.support.referee.hearing import Referee
from tests.support.referee.truth import Speaker, Truth
from tools.cluster.images import CONTROL_PLANE, PAUSE
from tools.cluster.root import INSTALLED

README = "README.md"
CONFIGURATION = "/etc/backstay/backstay.toml"
IMAGES = (PAUSE, f"etcd:{INSTALLED.etcd}-0", *(f"{name}:v{INSTALLED.kubernetes}" for name in CONTROL_PLANE))
_MOST_STEPS = 4


@pytest.mark.timeout(3600)
def test_a_full_disk_is_told_within_three_runs_and_its_alert_ends_with_the_printed_steps(boot: Boot) -> None:
    (host,) = boot("control-plane", is_busy=True)
    host.until_ready()
    stage = set_up(host)
    referee = Referee(stage)
    referee.new_alerts()

    host.check("fallocate -l $(($(stat -f -c '%a * %S' /) - 1000000)) /var/lib/core.1")
    filler = host.guest.start(
        "while [ ! -e /run/enough ]; do cat /dev/zero >>/var/lib/core.2 2>/dev/null; sleep 1; done"
    )
    host.check("head -c 1400000 /dev/urandom >/run/large")
    host.until("! ectl put large-$RANDOM --command-timeout 20s </run/large && ! pgrep -x etcd")
    dead = Truth(hosts=["cp1"], serving=(), kubectl_works=False, full_disks=["cp1"], has_lost_data=False)
    alerts = [
        said for _ in range(3) for said in referee.hear(dead) if not said.line and said.speaker is not Speaker.CONSOLE
    ]
    assert [said.speaker for said in alerts] in ([Speaker.ALERT], [Speaker.ALERT] * 2), alerts
    assert "[disk-full]" in alerts[-1].text and "[member-unreachable]" in alerts[-1].text
    assert "unit-failed" not in stage.type("cp1", "sudo backstay status"), "the unit starts on a full disk"
    assert "Error" not in stage.type("cp1", "sudo backstay list")

    host.check("touch /run/enough")
    filler.result(600)
    host.check("rm /var/lib/core.*")
    follow_doctor(host, stage, referee)
    host.check("kubectl get namespaces")

    well = Truth(hosts=["cp1"], serving=["cp1"], full_disks=(), has_lost_data=False)
    referee.new_alerts()
    for _ in range(3):
        referee.hear(well, speakers=(Speaker.STATUS,))
        if stage.alerts()[-1]["state"] == "ok":
            break
    assert "is resolved" in stage.alerts()[-1]["text"]
    assert not re.search("ETCD: .*(disk-full|member-unreachable)", host.type(README, "sudo backstay status").out)


def set_up(host: Host) -> ClusterStage:
    """The next backup is half a day away."""
    host.check("mkdir -p /mnt/nas; mount -t tmpfs nas /mnt/nas")
    stage = ClusterStage(host)
    options = f"--schedule $(date -d '12 hours' +%H:00) --keep-daily 7 --alert {stage.alert_address} {CONFIGURATION}"
    host.type(README, "sudo backstay config init --to /mnt/backups --to /mnt/nas", options)
    host.type(README, "sudo backstay deploy systemd --start")
    host.check("rm /etc/backstay/operator.key")
    return stage


def follow_doctor(host: Host, stage: ClusterStage, referee: Referee) -> None:
    """Paste what `doctor` prints until kubectl works. The guest has no registry, so an image that it asks for is imported."""
    for _ in range(_MOST_STEPS):
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            if host.run(host.readiness).status == 0:
                return
        screen = stage.type("cp1", stage.doctor)
        if "image" in screen:
            present = host.check("ctr -n k8s.io images ls -q")
            for name in (name for name in IMAGES if name not in present):
                host.check(f"ctr -n k8s.io images import images/{name.replace(':', '-')}.tar")
        for line in printed_commands(screen):
            referee.check_job(line, stage.type("cp1", f"{line} --yes"))
        for line in re.findall(r"^NEXT: +(sudo systemctl [^#\n]*)", screen, re.MULTILINE):
            host.check(line)
    host.until_ready()
