"""Three members with passwords under the real kubelet, with the variables, the paths and the user of Bitnami's chart."""

import json
import re
from pathlib import Path

from tests.support.kubernetes import cluster_dns
from tests.support.kubernetes.guest_ledger import QUOTA_BYTES, Ledger
from tests.support.kubernetes.real_cluster import Boot, Host
from tools.cluster.images import REGISTRY
from tools.cluster.root import INSTALLED
from tools.image.facts import image_name

IMAGE = f"{REGISTRY}/etcd:{INSTALLED.etcd}-0"
DOMAIN = "etcd-headless.shop.svc.cluster.local"
SERVICE = "http://etcd.shop.svc.cluster.local:2379"
PODS = ("etcd-0", "etcd-1", "etcd-2")
DOCTOR = "doctor --statefulset shop/etcd"
RECOVER = "recover --statefulset shop/etcd --identity operator.key --yes"
CLAIMS = {"backups": "ReadWriteMany", "backstay-etcd": "ReadWriteOnce"} | {
    f"data-{pod}": "ReadWriteOnce" for pod in PODS
}
VOLUME = """\
---
apiVersion: v1
kind: PersistentVolume
metadata: {{name: {claim}}}
spec:
  accessModes: [{mode}]
  capacity: {{storage: 8Gi}}
  claimRef: {{namespace: shop, name: {claim}}}
  hostPath: {{path: /volumes/{claim}}}
"""
SHOP = f"""\
---
{{apiVersion: v1, kind: Namespace, metadata: {{name: shop, labels: {{pod-security.kubernetes.io/enforce: restricted}}}}}}
---
{{apiVersion: v1, kind: Secret, metadata: {{name: etcd}}, stringData: {{etcd-root-password: open-sesame}}}}
---
{{apiVersion: v1, kind: Service, metadata: {{name: etcd}}, spec: {{selector: {{app: etcd}}, ports: [{{port: 2379}}]}}}}
---
apiVersion: v1
kind: Service
metadata: {{name: etcd-headless}}
spec: {{clusterIP: None, publishNotReadyAddresses: true, selector: {{app: etcd}}, ports: [{{port: 2379}}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: backups}}
spec: {{accessModes: [ReadWriteMany], resources: {{requests: {{storage: 8Gi}}}}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: etcd}}
spec:
  replicas: 3
  serviceName: etcd-headless
  podManagementPolicy: Parallel
  selector: {{matchLabels: {{app: etcd}}}}
  volumeClaimTemplates:
    - metadata: {{name: data}}
      spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 8Gi}}}}}}
  template:
    metadata: {{labels: {{app: etcd}}}}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 5
      securityContext: {{fsGroup: 1001}}
      volumes: [{{name: secrets, secret: {{secretName: etcd}}}}]
      containers:
        - name: etcd
          image: {IMAGE}
          command: [etcd]
          securityContext:
            runAsUser: 1001
            runAsGroup: 1001
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {{drop: [ALL]}}
            seccompProfile: {{type: RuntimeDefault}}
          volumeMounts: [{{name: data, mountPath: /bitnami/etcd}}, {{name: secrets, mountPath: /opt/bitnami/etcd/secrets}}]
          env:
            - {{name: MY_POD_NAME, valueFrom: {{fieldRef: {{fieldPath: metadata.name}}}}}}
            - {{name: ETCD_NAME, value: $(MY_POD_NAME)}}
            - {{name: ETCD_DATA_DIR, value: /bitnami/etcd/data}}
            - {{name: ETCD_DISASTER_RECOVERY, value: "no"}}
            - {{name: ETCD_ROOT_PASSWORD_FILE, value: /opt/bitnami/etcd/secrets/etcd-root-password}}
            - {{name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}}
            - {{name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}}
            - {{name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(MY_POD_NAME).{DOMAIN}:2379,{SERVICE}"}}
            - {{name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(MY_POD_NAME).{DOMAIN}:2380"}}
            - {{name: ETCD_INITIAL_CLUSTER, value: "{",".join(f"{pod}=http://{pod}.{DOMAIN}:2380" for pod in PODS)}"}}
            - {{name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}}
            - {{name: ETCD_QUOTA_BACKEND_BYTES, value: "{QUOTA_BYTES}"}}
            # The guest has one slow processor.
            - {{name: ETCD_HEARTBEAT_INTERVAL, value: "500"}}
            - {{name: ETCD_ELECTION_TIMEOUT, value: "5000"}}
            - {{name: ETCD_BCRYPT_COST, value: "4"}}
"""
NETWORK = f"""\
sed -i 's#"dataDir"#"routes": [{{"dst": "0.0.0.0/0"}}], &#' /etc/cni/net.d/10-pods.conflist
ip address add {cluster_dns.ADDRESS}/32 dev lo; echo nameserver {cluster_dns.ADDRESS} >/etc/resolv.conf
systemd-run -p Restart=always -p RestartSec=1 -p Nice=-10 python3 $PWD/cluster_dns.py
"""
VALUES = {
    "image": {"repository": image_name().rpartition(":")[0]},
    "secrets": {"password": "etcd/etcd-root-password"},
    "service": {"etcdImage": IMAGE, "backupsClaim": "backups"},
}
BACKUPS = f"""\
backstay config init --to /volumes/backups --endpoints {SERVICE} --user root:open-sesame
chown -R 1001:1001 /volumes/backups
cat /var/lib/backstay/*/signing.key >signing.key
kubectl create secret generic backstay-etcd-signing -n shop --from-file=signing.key
helm install backstay ./chart -n shop --set-file configuration=backstay.toml -f values.json --disable-openapi-validation
"""


def ledger_of(host: Host) -> Ledger:
    return Ledger(host, f"--user root:open-sesame --endpoints etcd-0.{DOMAIN}:2379")


def while_stopped(host: Host, script: str) -> None:
    """Run `script` between the last write of the members and their crash."""
    host.check(f"pkill -STOP -u 1001 -x etcd; {script}; pkill -KILL -u 1001 -x etcd")


def assert_three_equal_voters(host: Host, ledger: Ledger) -> None:
    hashes = host.until(f"{ledger.etcdctl},etcd-1.{DOMAIN}:2379,etcd-2.{DOMAIN}:2379 endpoint hashkv", 120).splitlines()
    assert len({line.split(", ")[1] for line in hashes}) == 1
    assert host.check(f"{ledger.etcdctl} member list").count(", false") == 3
    statefulset = json.loads(host.check("api /apis/apps/v1/namespaces/shop/statefulsets/etcd"))
    assert (statefulset["spec"]["replicas"], statefulset["metadata"].get("annotations")) == (3, None)


def install(host: Host, ledger: Ledger, shop: str = SHOP) -> None:
    host.guest.write("cluster_dns.py", Path(cluster_dns.__file__).read_text())
    host.check(NETWORK)
    host.check(f"install -d -o 1001 -g 1001 /volumes/{{{','.join(CLAIMS)}}}")
    host.guest.write(
        "shop.yaml", "".join(VOLUME.format(claim=claim, mode=mode) for claim, mode in CLAIMS.items()) + shop
    )
    host.check("kubectl create -n shop --validate=false -f shop.yaml")
    ledger.write("first")
    for words in ("user add root:open-sesame", "user grant-role root root", "auth enable"):
        host.check(f"{ledger.etcdctl} {words}")


def scheduled_backup(host: Host, ledger: Ledger) -> None:
    host.guest.write("values.json", json.dumps(VALUES))
    host.check(BACKUPS)
    host.until("ls -d /var/log/pods/shop_backstay-etcd-*", 300)
    host.check("""kubectl patch cronjob backstay-etcd -n shop -p '{"spec": {"suspend": true}}'""")
    host.check("kubectl wait -n shop --for condition=complete job --all --timeout 5m")
    log = host.check("cat /var/log/pods/shop_backstay-etcd-*/backstay/*")
    assert f"etcd {INSTALLED.etcd} started and returned all data" in log


def full_quota(host: Host, ledger: Ledger) -> None:
    ledger.fill_quota()
    diagnosis = host.backstay(f"{DOCTOR} --fix --yes")
    assert (diagnosis["repair"]["state"], diagnosis["cause"]) == ("repaired", "none")
    ledger.write("after-quota")


def removed_member(host: Host, ledger: Ledger) -> None:
    host.until(f"{ledger.etcdctl} member remove $({ledger.etcdctl} member list | grep ', etcd-1,' | cut -d, -f1)", 120)
    ledger.write("without-one")
    diagnosis = host.backstay(DOCTOR, status=(4,))
    assert diagnosis["cause"] == "member-removed"
    assert diagnosis["next_command"].startswith("backstay recover --statefulset shop/etcd")
    others = "ls /var/log/pods/shop_etcd-[02]_*/etcd/*"
    before = host.check(others)
    report = host.backstay(RECOVER)
    assert (report["recovered"], [join["joined"] for join in report["joined"]]) == (None, ["etcd-1"])
    assert host.check(others) == before, "the other members have not restarted"
    assert ledger.lost() == set()


def damaged_databases(host: Host, ledger: Ledger) -> None:
    """The command is killed, and somebody scales up before it is resumed."""
    ledger.write("before-damage")
    overwrite = "dd if=/dev/urandom of=$file bs=4096 count=400 conv=notrunc"
    while_stopped(host, f"for file in /volumes/data-etcd-[01]/data/member/snap/db; do {overwrite}; done")
    host.check(f"systemd-run -d -u recovery -E KUBECONFIG backstay {RECOVER}")
    host.until("test $(ls /volumes/*/data/proxy | wc -l) = 3 || ! systemctl is-active recovery")
    host.check("systemctl kill -s KILL recovery; kubectl scale -n shop statefulset/etcd --replicas 3")
    host.until("grep 'both member and proxy' /var/log/pods/shop_etcd-1_*/etcd/*", 300)
    ledger.assert_agrees(host.backstay(f"{RECOVER} --resume")["recovered"], lost=set())
    host.check("kubectl wait -n shop --for condition=complete job -l app.kubernetes.io/component=agent --timeout 5m")


def all_data_lost(host: Host, ledger: Ledger) -> None:
    unsaved = ledger.write("unsaved")
    while_stopped(host, "find /volumes/data-etcd-? -mindepth 1 -delete")
    host.until(f"{ledger.etcdctl},etcd-1.{DOMAIN}:2379,etcd-2.{DOMAIN}:2379 endpoint health", 300)
    ledger.assert_agrees(host.backstay(RECOVER)["recovered"], lost=unsaved)


def test_a_statefulset_is_backed_up_and_one_command_ends_each_accident(boot: Boot) -> None:
    (host,) = boot("control-plane", is_busy=True)
    host.until_ready()
    host.import_backstay()
    host.check("mkdir -p .kube; cp $KUBECONFIG .kube/config")
    ledger = ledger_of(host)
    for chapter in (install, scheduled_backup, full_quota, removed_member, damaged_databases, all_data_lost):
        chapter(host, ledger)
        assert_three_equal_voters(host, ledger)


def test_a_member_on_an_empty_dir_is_replaced_by_the_printed_command(boot: Boot) -> None:
    (host,) = boot("control-plane", is_busy=True)
    host.until_ready()
    host.import_backstay()
    host.check("mkdir -p .kube; cp $KUBECONFIG .kube/config")
    ledger = ledger_of(host)
    without_claims = re.sub(r"  volumeClaimTemplates:\n.*\n.*\n", "", SHOP)
    install(host, ledger, without_claims.replace("volumes: [", "volumes: [{name: data, emptyDir: {}}, "))
    assert_three_equal_voters(host, ledger)
    spec = "kubectl get -n shop statefulset/etcd -o 'jsonpath={.spec}'"
    uids = "kubectl get -n shop pod etcd-0 etcd-2 -o 'jsonpath={..metadata.uid} {..restartCount}'"
    before = host.check(f"{spec}; {uids}")

    host.check("kubectl delete -n shop pod etcd-1")
    host.until("grep 'already been bootstrapped' /var/log/pods/shop_etcd-1_*/etcd/*", 300)
    ledger.write("without-one")
    diagnosis = host.backstay(f"{DOCTOR} --image {image_name()}", status=(4,))
    roles = {cell["member"]: cell["text"] for cell in diagnosis["sheet"] if cell["row"] == "etcd"}
    assert {"leader", "follower"} & set(roles.values()), "through the proxy; on a busy guest, one may answer too late"
    host.check(f"{diagnosis['next_command']} --yes")

    assert_three_equal_voters(host, ledger)
    assert ledger.lost() == set()
    host.check("kubectl rollout status -n shop statefulset/etcd --timeout 2m")
    assert host.check(f"{spec}; {uids}") == before
    assert_three_equal_voters(host, ledger)
