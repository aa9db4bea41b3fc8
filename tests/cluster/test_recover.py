"""A real control plane of one node dies, and `doctor` and `recover` bring it back."""

from __future__ import annotations

from tests.support.kubernetes.real_cluster import ETCD_MANIFEST, MANIFESTS, Boot, Host, Scenario
from tools.cluster.images import CONTROL_PLANE, PAUSE, REGISTRY
from tools.cluster.root import INSTALLED, UPGRADE

README, FRIDAY = "README.md", "docs/guide/friday-evening.md"
OVER_A_HEALTHY_ONE = "sudo backstay recover --from /backup/etcd.db --cluster-name cp1 --yes"
WRITES = 2000
WRITER = """\
import base64, http.client, json, re, ssl
with open("/run/writer.pem", "wb") as pem:
    for data in re.findall(r"client-(?:certificate|key)-data: (.*)", open("/etc/kubernetes/admin.conf").read()):
        pem.write(base64.b64decode(data))
context = ssl.create_default_context(cafile="/etc/kubernetes/pki/ca.crt")
context.load_cert_chain("/run/writer.pem")
server = http.client.HTTPSConnection("cp1", 6443, context=context, timeout=90)
for number in range(100_000):
    body = json.dumps({"metadata": {"name": f"order-{number}"}, "data": {"text": "x" * 2000}})
    server.request("POST", "/api/v1/namespaces/default/configmaps", body, {"Content-Type": "application/json"})
    answer = server.getresponse()
    answer.read()
    if answer.status != 201:
        break
    print(f"/registry/configmaps/default/order-{number}", flush=True)
"""
"""Creates ConfigMaps until the API server fails, and prints the key of each one that was acknowledged."""
JOIN_AS_WORKER = """\
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
discovery: {bootstrapToken: {apiServerEndpoint: "10.0.0.1:6443", token: "TOKEN", unsafeSkipCAVerification: true}}
nodeRegistration: {imagePullPolicy: Never, ignorePreflightErrors: [NumCPU, SystemVerification]}
timeouts: {kubeletHealthCheck: 10m, kubernetesAPICall: 5m}
"""
PERSON = """\
import os, pty, re, select, sys
pid, terminal = pty.fork()
if not pid:
    os.execvp("sh", ["sh", "-c", "stty cols 80 rows 24; " + sys.argv[1]])
seen = b""
try:
    while select.select([terminal], [], [], 180)[0] and (piece := os.read(terminal, 4096)):
        seen += piece
        question = seen.rpartition(b"\\n")[2] if seen.endswith(b": ") else b""
        if b"which one" in question:
            os.write(terminal, re.search(rb"(\\d)\\. the ", seen)[1] + b"\\n")
        elif b"[y/N]" in question or b"type the name" in question:
            os.write(terminal, b"y\\n" if b"[y/N]" in question else b"cp1\\n")
except OSError:
    pass
os.close(terminal)
print(seen.decode(errors="replace").replace("\\r", ""))
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"""
"""Runs a command on a terminal, chooses the backup, and agrees."""


def outgrow_the_first_log_file(host: Host) -> None:
    """As on a cluster that has run for weeks: etcd has purged the file with its first start."""
    host.set_flag("--max-wals=1")
    host.set_flag("--snapshot-count=50")
    host.until_etcd_has("--snapshot-count=50")
    host.check("head -c 1400000 /dev/urandom >/run/large; for i in $(seq 50); do ectl put large </run/large; done")
    host.check(
        "ectl del large; ectl compact --physical $(ectl get x -w fields | awk '/Revision/{print $3}'); ectl defrag"
    )
    host.until("ectl put tick 1 && ! ls /var/lib/etcd/member/wal/0000000000000000-*")


def import_images(host: Host, *names: str) -> None:
    for name in names:
        host.check(f"ctr -n k8s.io images import images/{name.replace(':', '-')}.tar")


def test_a_full_disk_and_a_destroyed_database_lose_no_acknowledged_write(host: Host, scenario: Scenario) -> None:
    outgrow_the_first_log_file(host)
    host.check("mkdir /backup")
    host.type(FRIDAY, "sudo backstay snapshot save /backup/")
    host.guest.write("writer.py", WRITER)
    writer = host.guest.start("python3 writer.py >/run/acknowledged")
    host.until(f"test $(wc -l </run/acknowledged) -ge {WRITES}")

    with scenario.outage(host):
        # The second file also takes what the kubelet frees by removing logs and images.
        host.check("fallocate -l $(($(stat -f -c '%a * %S' /) - 1000000)) /var/lib/core.1")
        filler = host.guest.start(
            "while [ ! -e /run/enough ]; do cat /dev/zero >>/var/lib/core.2 2>/dev/null; sleep 1; done"
        )
        writer.result(600)
        acknowledged = set(host.check("cat /run/acknowledged").split())
        host.check("dd if=/dev/urandom of=/var/lib/etcd/member/snap/db bs=4096 seek=2 count=400 conv=notrunc")
        host.run("pkill -KILL -x etcd")

        scenario.begin_repair()
        assert "disk-full-and-database-damaged" in host.type(FRIDAY, "sudo backstay doctor", "-o json", status=(4,)).out
        host.check("touch /run/enough")
        filler.result(600)
        host.check("rm /var/lib/core.*")
        present = host.check("ctr -n k8s.io images ls -q")
        needed = (PAUSE, f"etcd:{INSTALLED.etcd}-0", *(f"{name}:v{INSTALLED.kubernetes}" for name in CONTROL_PLANE))
        import_images(host, *(name for name in needed if name not in present))  # a real node would pull them again
        report = host.type(FRIDAY, "sudo backstay recover", "--yes")

    assert len(acknowledged) >= WRITES
    assert acknowledged - scenario.after == set()
    assert scenario.lost == set()
    said = " ".join((report.out + report.err).split())
    assert "Lost: nothing" in said or "the log ends with an incomplete record" in said  # if etcd died inside one


def test_a_database_that_is_destroyed_twice_in_a_day_needs_no_key_and_loses_nothing(
    host: Host, scenario: Scenario
) -> None:
    """The second time, the log begins at the first recovery, so `recover` needs the backup with which that one ended."""
    host.check("mkdir -p /mnt/nas; mount -t tmpfs nas /mnt/nas")
    host.type(
        README,
        "sudo backstay config init --to /mnt/backups --to /mnt/nas --schedule 02:00 --keep-daily 7 --keep-weekly 4",
    )
    host.type(README, "sudo backstay deploy systemd --start")
    host.check("rm operator.key recovery-*.txt")
    for outage in ("first", "second"):
        host.guest.write("writer.py", WRITER.replace("order-", f"{outage}-"))
        writer = host.guest.start(f"python3 writer.py >/run/{outage}")
        host.until(f"test $(wc -l </run/{outage}) -ge 50")
        with scenario.outage(host, outage):
            host.destroy_database()
            writer.result(600)
            scenario.begin_repair()
            report = host.check("echo y | timeout 900 script -qec 'sudo backstay recover' /dev/null")
        assert report.count("[y/N]") == 1, "on a terminal, one answer is enough"
        assert "Lost: nothing" in " ".join(report.split())
        assert set(host.check(f"cat /run/{outage}").split()) - scenario.after == set()
        assert scenario.lost == set()
    host.type(README, "sudo backstay status")


def test_a_deleted_data_directory_comes_back_after_a_reboot_and_the_loss_is_unknown(
    host: Host, scenario: Scenario
) -> None:
    host.open_shop()
    host.save()
    later = host.create("later")
    with scenario.outage(host):
        host.lose_data()
        host.check("sync")
        host.guest.power_off()  # the first thing that people try; afterwards the kubelet ignores removed manifests
        host.guest.power_on()
        host.until("ectl endpoint health")  # the kubelet has started an empty cluster
        scenario.begin_repair()
        diagnosis = host.until_cause("cluster-emptied")
        assert diagnosis["next_command"].startswith("sudo backstay recover")
        report = host.type(FRIDAY, "sudo backstay recover", "--yes --cluster-name cp1")
    assert scenario.lost == {later}
    assert "Lost: everything that was written after" in " ".join(report.out.split())
    assert host.check("stat -c %a /var/lib/etcd") == "700\n"

    host.check("kubectl scale deployment web -n production --replicas 2")
    host.until_rolled_out()
    assert host.diagnosis()["cause"] == "none"


def test_after_a_new_installation_the_advice_of_doctor_lets_the_other_node_in_again(
    boot: Boot, scenario: Scenario
) -> None:
    host, worker = boot("control-plane", workers=1)
    host.until_ready()
    worker.until("ctr version")
    worker.guest.write("join.yaml", JOIN_AS_WORKER.replace("TOKEN", host.check("kubeadm token create").strip()))
    worker.check("kubeadm join --config join.yaml")  # the last command on this node
    host.until("kubectl wait --for=condition=Ready node/cp2")
    created = host.create("shop")
    host.check("mkdir -p /etc/backstay; sudo backstay config init --to /mnt/backups /etc/backstay/backstay.toml")
    host.check("sudo backstay run --now --once; rm /etc/backstay/operator.key /etc/backstay/recovery-*.txt")
    host.check("cp /etc/kubernetes/admin.conf old.conf")
    host.guest.write("person.py", PERSON)

    with scenario.outage(host):
        host.check("kubeadm reset --force && kubeadm init --config kubeadm.yaml")
        host.until("kubectl wait --for=condition=Ready node/cp1")
        host.check("cp /etc/kubernetes/admin.conf new.conf")
        new_keys = host.checksums("/etc/kubernetes/pki", "/etc/kubernetes/*.conf")
        assert host.run("kubectl --kubeconfig old.conf get nodes").status != 0
        scenario.begin_repair()
        command = host.until_cause("cluster-emptied")["next_command"]
        screen = host.check(f"python3 person.py '{command} --progress never'")
    assert "the saved CA and tokens come back" in screen
    assert created in scenario.after

    heartbeat = "kubectl --kubeconfig old.conf get lease cp2 -n kube-node-lease -o 'jsonpath={.spec.renewTime}'"
    host.until(f'test "$({heartbeat})" \\> {host.check("date -u +%FT%T").strip()}')
    host.check("kubectl --kubeconfig old.conf wait --for=condition=Ready node/cp2")
    assert host.diagnosis()["cause"] != "pki-not-restored"

    host.check("sudo backstay recover --rollback --yes")
    assert host.checksums("/etc/kubernetes/pki", "/etc/kubernetes/*.conf") == new_keys
    assert host.until("kubectl --kubeconfig new.conf get nodes -o name").split() == ["node/cp1"]
    own_heartbeat = heartbeat.replace("old.conf", "new.conf").replace("cp2", "cp1")
    host.until(f'test "$({own_heartbeat})" \\> {host.check("date -u +%FT%T").strip()}')


def test_recover_stops_nothing_while_an_image_is_missing(host: Host) -> None:
    host.save()
    host.check(f"ctr -n k8s.io images rm {REGISTRY}/{PAUSE}")
    host.check(
        "for id in $(ctr -n k8s.io images ls | awk '/^sha256.* KiB/{print $1}'); do ctr -n k8s.io images rm $id; done"
    )
    before = host.check("pgrep -l 'etcd|kube-'"), host.checksums(MANIFESTS)
    assert host.diagnosis()["cause"] == "image-missing"

    refused = host.run(OVER_A_HEALTHY_ONE)
    assert refused.status != 0
    assert PAUSE in refused.text
    assert (host.check("pgrep -l 'etcd|kube-'"), host.checksums(MANIFESTS)) == before

    import_images(host, PAUSE)
    assert host.diagnosis()["cause"] == "none"


def test_a_new_machine_becomes_the_lost_host_with_the_kit_and_the_repository(
    host: Host, boot: Boot, scenario: Scenario
) -> None:
    host.check("sudo backstay config init --to /mnt/backups")
    created = host.create("shop")
    before = host.stored_keys()
    host.check("sudo backstay run --now --once; cp recovery-near.txt recovery-kit.txt")
    host.check("tar -czf saved.tgz -P /mnt/backups recovery-kit.txt")
    saved = host.guest.read("saved.tgz")
    host.guest.power_off()

    (new,) = boot("node")
    new.guest.write("saved.tgz", saved)
    new.check("tar -xzf saved.tgz -P")
    with scenario.outage(new, before=before):
        printed = {"s3://bucket/etcd": "/mnt/backups"}
        new.type(
            FRIDAY,
            "sudo --preserve-env=AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY backstay recover --from s3://bucket/etcd "
            "--identity recovery-kit.txt",
            "--yes",
            **printed,
        )
    assert created in scenario.after
    assert scenario.lost == set()
    new.open_shop()


def cut_power_during_a_recovery(host: Host, condition: str) -> None:
    host.guest.start(OVER_A_HEALTHY_ONE)
    host.check(f"timeout 600 sh -c 'until {condition}; do sleep 0.1; done'")
    host.guest.power_off()
    host.guest.power_on()
    assert host.until_cause("recovery-open")["next_command"].startswith("sudo backstay recover --resume")


def test_a_recovery_is_resumed_after_a_power_cut_and_kubeadm_upgrades_the_result(
    host: Host, scenario: Scenario
) -> None:
    host.save()
    later = host.create("later")
    with scenario.outage(host, "(resume)"):
        cut_power_during_a_recovery(host, f"! test -e {ETCD_MANIFEST}")
        scenario.begin_repair()
        host.type(FRIDAY, "backstay recover --resume", "--yes")
    assert scenario.lost == {later}

    import_images(host, f"etcd:{UPGRADE.etcd}-0", *(f"{name}:v{UPGRADE.kubernetes}" for name in CONTROL_PLANE))
    host.check(f"ctr -n k8s.io images tag {REGISTRY}/{PAUSE} {REGISTRY}/{PAUSE}.1")
    host.check(
        "kubectl get configmap kubeadm-config -n kube-system -o yaml"
        f" | sed s/{INSTALLED.etcd}/{UPGRADE.etcd}/ | kubectl replace --validate=false -f -"
    )
    with scenario.outage(host, "(upgrade)"):
        host.check(  # the guest has no cpuset and no CoreDNS, and needs more than kubeadm's 15 seconds for a Job
            f"/opt/upgrade/kubeadm upgrade apply v{UPGRADE.kubernetes} --yes --patches patches"
            " --ignore-preflight-errors SystemVerification,CreateJob,CoreDNSUnsupportedPlugins,CoreDNSMigration"
        )
    assert {key for key in scenario.lost if "/flowschemas/" not in key} == set(), "Kubernetes 1.34 retires two of these"
    assert UPGRADE.etcd in host.check("ectl endpoint status")
    assert UPGRADE.kubernetes in host.check("api /version")
    host.save("/backup/upgraded.db")
    assert UPGRADE.etcd in host.check("sudo backstay drill /backup/upgraded.db -v")


def test_a_recovery_is_rolled_back_after_a_power_cut(host: Host, scenario: Scenario) -> None:
    host.save()
    later = host.create("later")
    manifests = host.checksums(MANIFESTS)
    with scenario.outage(host):
        cut_power_during_a_recovery(host, f"ls -d /var/lib/etcd.before-recover-* && test -e {ETCD_MANIFEST}")
        scenario.begin_repair()
        host.type(FRIDAY, "backstay recover --rollback", "--yes")
    assert later in scenario.after
    assert scenario.lost == set()
    assert host.checksums(MANIFESTS) == manifests
