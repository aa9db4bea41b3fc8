"""kubespray's two layouts under real systemd and docker: a control plane with etcd on cp1, and a second member on cp2.

kubespray itself does not run. The tests move the files of a kubeadm node to the places where kubespray has them.
"""

import base64
import re
import tomllib

import pytest

from tests.support.hosts import kubespray
from tests.support.hosts.kubespray import CERTIFICATES, DATA, ENVIRONMENT, PROGRAM, UNIT
from tests.support.kubernetes.real_cluster import ETCD_MANIFEST, MANIFESTS, Boot, Host, Scenario
from tools.cluster.disks import WITHOUT_KUBELET
from tools.cluster.images import REGISTRY
from tools.cluster.root import INSTALLED

SSL = "/etc/kubernetes/ssl"
ENCRYPTION = f"{SSL}/secrets_encryption.yaml"
BOTH = "etcd1=https://10.0.0.1:2380,etcd2=https://10.0.0.2:2380"
SECRETS = "/api/v1/namespaces/default/secrets"
_KEY = base64.b64encode(bytes(range(32))).decode()
_KEYS = f"""\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers: [{{secretbox: {{keys: [{{name: key, secret: "{_KEY}"}}]}}}}, {{identity: {{}}}}]
"""


def install_etcd(host: Host, deployment: str, cluster: str) -> None:
    """Write the unit and the settings of a first installation."""
    member, image = host.name.replace("cp", "etcd"), f"{REGISTRY}/etcd:{INSTALLED.etcd}-0"
    files = kubespray.etcd_files(deployment, member, host.guest.address, cluster, node=host.name, image=image)
    for path, text in files.items():
        host.guest.write(path, text)
    if deployment == "host":
        host.check(f"cp /opt/judge/etcd {PROGRAM}")
    else:
        host.check(f"systemctl enable --now docker; docker load -i images/etcd-{INSTALLED.etcd}-0.tar")
    host.check(f"chmod 750 {PROGRAM}; chmod 640 {ENVIRONMENT}; systemctl daemon-reload; systemctl enable etcd")


def move_certificates(host: Host) -> None:
    """etcd's certificates get their own directory, and those of Kubernetes are in `ssl`, to which `pki` is a link."""
    names = f"subjectAltName=IP:{host.guest.address},IP:127.0.0.1,DNS:localhost"
    host.check(f"""
        mv /etc/kubernetes/pki {SSL}; ln -s {SSL} /etc/kubernetes/pki
        mkdir -p {CERTIFICATES}; cd {CERTIFICATES}
        mv {SSL}/etcd/ca.crt ca.pem; mv {SSL}/etcd/ca.key ca-key.pem; rm -r {SSL}/etcd {SSL}/apiserver-etcd-client.*
        for name in {{member,admin,node}}-{host.name}; do
          openssl req -x509 -CA ca.pem -CAkey ca-key.pem -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 365 \\
            -subj /CN=etcd-$name -addext basicConstraints=CA:false -addext {names} -keyout $name-key.pem -out $name.pem
        done
        sed -i 's#^pki=.*#pki={CERTIFICATES}#; s#ca.crt#ca.pem#; s#healthcheck-client.crt#admin-{host.name}.pem#
          s#healthcheck-client.key#admin-{host.name}-key.pem#' /usr/local/sbin/ectl
        rm {ETCD_MANIFEST}; sed -i 's#/etc/kubernetes/pki#{SSL}#' {MANIFESTS}/*
    """)


def use_own_etcd(host: Host) -> None:
    """Point the API server at the moved certificates, and let it encrypt Secrets."""
    flags = (
        f"--etcd-servers={host.url}",
        f"--etcd-cafile={CERTIFICATES}/ca.pem",
        f"--etcd-certfile={CERTIFICATES}/node-{host.name}.pem",
        f"--etcd-keyfile={CERTIFICATES}/node-{host.name}-key.pem",
        f"--encryption-provider-config={ENCRYPTION}",
    )
    edits = (
        "/^    - --etcd-/d",
        *(rf"s#^    - kube-apiserver$#&\n    - {flag}#m" for flag in flags),
        rf"s#^    volumeMounts:$#&\n    - {{name: etcd-certs, mountPath: {CERTIFICATES}}}#",
        rf"s#^  volumes:$#&\n  - {{name: etcd-certs, hostPath: {{path: {CERTIFICATES}}}}}#",
    )
    host.check(f"sed -i '{'; '.join(edits)}' {MANIFESTS}/kube-apiserver.yaml")
    host.guest.write(ENCRYPTION, _KEYS)


def installed(boot: Boot, deployment: str) -> list[Host]:
    """Two healthy members whose settings are still those of the first installation, which would create a cluster."""
    first, second = hosts = boot("control-plane", WITHOUT_KUBELET, copies=2)
    for host in hosts:
        move_certificates(host)
        install_etcd(host, deployment, BOTH)
    second.check(f"rm -r /etc/kubernetes /var/lib/kubelet/* {DATA}")
    use_own_etcd(first)
    first.guest.shut_down()
    first.guest.power_on()
    first.until("ectl endpoint health")
    first.check("ectl member add etcd2 --peer-urls https://10.0.0.2:2380")
    second.check(f"sed -i 's/STATE=new/STATE=existing/' {ENVIRONMENT}; systemctl start etcd")
    second.until("ectl endpoint health")
    second.check(f"sed -i 's/STATE=existing/STATE=new/' {ENVIRONMENT}")
    first.until_ready()
    # The saved disk may be from before the controllers had filled the four namespaces. A backup must not come earlier.
    filled = "/kube-root-ca.crt$|^/registry/serviceaccounts/[^/]+/default$"
    first.until(f"test $(ectl get /registry/ --prefix --keys-only | grep -cE '{filled}') -ge 8")
    return hosts


def assert_two_equal_voters(hosts: list[Host]) -> None:
    members = [line.split(", ") for line in hosts[0].until("ectl member list").splitlines()]
    assert sorted((member[2], member[-1]) for member in members) == [("etcd1", "false"), ("etcd2", "false")]
    revision = hosts[0].until("ectl get x -w fields | awk '/Revision/{print $3; found=1} END{exit !found}'").strip()
    assert len({host.until(f"ectl endpoint hashkv --rev {revision}").split(", ")[1] for host in hosts}) == 1


@pytest.mark.parametrize("deployment", kubespray.DEPLOYMENTS)
def test_a_cluster_is_saved_with_its_keys_recovered_and_joined(deployment: str, boot: Boot, scenario: Scenario) -> None:
    first, second = hosts = installed(boot, deployment)
    secret = '{"metadata": {"name": "word"}, "data": {"word": "b3Blbg=="}}'
    first.check(f"api {SECRETS} -H Content-Type:application/json -d '{secret}'")
    first.check("ectl get /registry/secrets/default/word | grep -aq k8s:enc:secretbox")
    assert first.diagnosis()["cause"] == "none"

    made = first.backstay("config init --to /mnt/backups")
    assert (tomllib.loads(made["text"])["clusters"]["etcd"]["companions"], made["findings"]) == (["kubespray"], [])
    first.check("sudo backstay run --once --cluster etcd")
    first.check("sudo backstay restore near --to etcd.db --companions back")
    for path in (SSL, CERTIFICATES, ENVIRONMENT, UNIT, MANIFESTS, *([PROGRAM] if deployment == "docker" else [])):
        first.check(f"diff -r {path} back{path}")
    lacking = second.backstay("config init --to /mnt/backups --dry-run")["findings"]
    assert lacking == [], "a host with only etcd needs no files of a control plane"

    with scenario.outage(first):
        for host in hosts:
            host.check(
                f"pkill -STOP -x etcd; dd if=/dev/urandom of={DATA}/member/snap/db bs=4096 count=400 conv=notrunc"
            )
            host.check("pkill -KILL -x etcd")
        first.until_cause("database-damaged")
        scenario.begin_repair()
        said = second.check("sudo backstay recover --stand-by --for etcd1 --yes")
        (seen,) = set(re.findall(r"--seen '.*'", said))
        report = first.check(f"sudo backstay recover --from etcd.db {seen} --yes")
    assert scenario.lost == set()
    assert "b3Blbg==" in first.check(f"api {SECRETS}/word")

    (join,) = set(re.findall(r"sudo backstay recover --join .*", report))
    second.check(f"{join} --yes")
    assert_two_equal_voters(hosts)
    first.until_ready()
    assert first.diagnosis()["cause"] == "none"

    second.check(f"systemctl stop etcd; rm -r {DATA}; systemctl start --no-block etcd")
    second.until("journalctl -u etcd -n 50 | grep -E 'discovery failed|cannot fetch cluster info'")
    assert second.run(f"ls {DATA}/member/wal/*.wal").status != 0, "an empty disk creates no cluster"

    second.check(f"systemctl disable --now etcd; rm -rf {UNIT} {ENVIRONMENT} {PROGRAM} {DATA}")  # as kubespray's reset
    install_etcd(second, deployment, "etcd2=https://10.0.0.2:2380")
    second.check("systemctl start etcd")
    second.until("ectl put installed again")
