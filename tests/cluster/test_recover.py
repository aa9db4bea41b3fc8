"""A real control plane of one node dies, and `doctor` and `recover` bring it back."""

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
ENDPOINT = "10.0.0.100"
ISSUER = "https://tokens.example"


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
    assert "Lost: nothing" in said or "the WAL ends with an incomplete record" in said  # if etcd died inside one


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
    assert "Lost: all writes after" in " ".join(report.out.split())
    assert host.check("stat -c %a /var/lib/etcd") == "700\n"

    host.check("kubectl scale deployment web -n production --replicas 2")
    host.until_rolled_out()
    assert host.diagnosis()["cause"] == "none"


def customise_cluster(host: Host) -> None:
    """Give the cluster a virtual IP as its controlPlaneEndpoint, and its own service account issuer."""
    host.check(f"ip address add {ENDPOINT}/32 dev lo")
    host.check(f"sed 's/Endpoint: 10.0.0.1:/Endpoint: {ENDPOINT}:/' kubeadm.yaml >custom.yaml")
    host.check("rm /etc/kubernetes/pki/apiserver.{crt,key}; kubeadm init phase certs apiserver --config custom.yaml")
    to_endpoint = f"sed 's/10.0.0.1:6443/{ENDPOINT}:6443/'"
    for name in ("cluster-info -n kube-public", "kubeadm-config -n kube-system"):
        host.check(f"kubectl get configmap {name} -o yaml | {to_endpoint} | kubectl replace --validate=false -f -")
    host.check(f"{to_endpoint} -i /etc/kubernetes/admin.conf")
    manifest = f"{MANIFESTS}/kube-apiserver.yaml"
    host.check(f"sed 's#issuer=.*#issuer={ISSUER}#' {manifest} >/run/edited; cat /run/edited >{manifest}")
    host.until(f"pgrep -f '^kube-apiserver .*issuer={ISSUER}'")
    host.until_ready()


def set_up_backups(host: Host) -> None:
    """Follow the README, and move the identity and the recovery kit to the working directory."""
    host.check("mkdir -p /etc/backstay; sudo backstay config init --to /mnt/backups /etc/backstay/backstay.toml")
    host.check("sudo backstay deploy systemd --start; mv /etc/backstay/operator.key /etc/backstay/recovery-*.txt .")


def until_heartbeat(host: Host, node: str, kubeconfig: str) -> None:
    """Wait until the kubelet of `node` has renewed its Lease, because a restored Node is Ready without any kubelet."""
    renewed = f"kubectl --kubeconfig {kubeconfig} get lease {node} -n kube-node-lease -o 'jsonpath={{.spec.renewTime}}'"
    host.until(f'test "$({renewed})" \\> {host.check("date -u +%FT%T").strip()}')
    host.check(f"kubectl --kubeconfig {kubeconfig} wait --for=condition=Ready node/{node}")


def test_after_a_plain_kubeadm_init_recover_restores_access_for_nodes_users_and_tokens(
    boot: Boot, scenario: Scenario
) -> None:
    host, worker = boot("control-plane", workers=1)
    host.until_ready()
    customise_cluster(host)
    worker.until("ctr version")
    join = JOIN_AS_WORKER.replace("TOKEN", host.check("kubeadm token create").strip()).replace("10.0.0.1", ENDPOINT)
    worker.guest.write("join.yaml", join)
    worker.check("kubeadm join --config join.yaml")  # the last command on this node
    host.until("kubectl wait --for=condition=Ready node/cp2")
    created = host.create("shop")
    host.check("cp /etc/kubernetes/admin.conf old.conf; cp /etc/kubernetes/pki/ca.crt old-ca.crt")
    host.check("kubectl create token default --duration 24h >token")
    with_token = (
        f'curl --silent --fail --cacert old-ca.crt -H "Authorization: Bearer $(cat token)" https://{ENDPOINT}:6443/api'
    )
    host.check(with_token)
    set_up_backups(host)

    with scenario.outage(host):
        host.check("sed /controlPlaneEndpoint/d kubeadm.yaml >plain.yaml")
        host.check("kubeadm reset --force && kubeadm init --config plain.yaml")
        host.until("kubectl wait --for=condition=Ready node/cp1")
        host.run("systemctl start backstay-etcd")
        host.until("sudo backstay list -o json | python3 -c 'import json, sys; assert len(json.load(sys.stdin)) > 1'")
        host.check("cp /etc/kubernetes/admin.conf new.conf")
        new_files = host.checksums("/etc/kubernetes/pki", "/etc/kubernetes/*.conf", MANIFESTS)
        assert host.run("kubectl --kubeconfig old.conf get nodes").status != 0
        scenario.begin_repair()
        report = host.type(FRIDAY, "sudo backstay recover --yes --identity operator.key")
    assert "the saved CAs, service account key and flags are restored" in " ".join(report.out.split())
    assert created in scenario.after

    host.check(with_token)
    until_heartbeat(host, "cp2", "old.conf")
    until_heartbeat(host, "cp1", "old.conf")

    host.check("sudo backstay recover --rollback --yes")
    assert host.checksums("/etc/kubernetes/pki", "/etc/kubernetes/*.conf", MANIFESTS) == new_files
    assert host.until("kubectl --kubeconfig new.conf get nodes -o name").split() == ["node/cp1"]
    until_heartbeat(host, "cp1", "new.conf")


def test_after_etc_kubernetes_is_deleted_the_command_of_doctor_brings_the_cluster_back(
    host: Host, scenario: Scenario
) -> None:
    set_up_backups(host)
    created = host.create("after-the-backup")
    with scenario.outage(host):
        host.check("rm -rf /etc/kubernetes")
        host.until("! pgrep -x 'etcd|kube-apiserver'")
        scenario.begin_repair()
        diagnosis = " ".join(host.run("sudo backstay doctor").out.split())
        command = host.diagnosis()["next_command"]
        assert command.startswith("sudo backstay recover") and command in diagnosis
        result = host.run(f"{command} --yes")
    screen = " ".join((result.err + result.out).split())
    assert result.status == 0, result
    assert "reinstall etcd" not in diagnosis
    assert "the etcd data is still in /var/lib/etcd" in screen and "Lost: nothing" in screen
    assert not any(step in screen for step in ("backstay admit", "deploy systemd", "enable kubelet")), screen
    assert created in scenario.after
    assert scenario.lost == set()
    until_heartbeat(host, "cp1", "/etc/kubernetes/admin.conf")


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
