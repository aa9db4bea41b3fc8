"""The Helm chart creates the same objects as `backstay deploy cronjob`, and refuses typing errors in its values."""

import json
import re
import subprocess
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

import backstay
from backstay.backups.companions.paths import LAYOUTS
from backstay.cli.app import run
from backstay.config.parser import read
from tests.support.harness import peers
from tools import chart_schema
from tools.chart import CHART, pack_chart

ETCD = """
endpoints = ["https://127.0.0.1:2379"]
cacert = "/etc/kubernetes/pki/etcd/ca.crt"
cert = "/etc/kubernetes/pki/etcd/healthcheck-client.crt"
key = "/etc/kubernetes/pki/etcd/healthcheck-client.key"
"""
KUBEADM = f"""
[repositories.near]
location = "file:///srv/backups"

[repositories.far]
location = "s3://etcd-backups/payments?endpoint=https://s3.ams.example&ca=%2Fetc%2Fminio%20ca.pem"

[clusters.payments]
{ETCD}
tier = "production"
companions = ["kubeadm", "/etc/kubernetes/enc.yaml", "/opt/audit.yaml"]
repositories = ["near", "far"]
"""
RANCHER = """
state_dir = "/srv/state"
scratch_dir = "/data/scratch"

[tiers.own]
like = "staging"
archive = "7d"

[repositories.near]
location = "/srv/state/copies"

[repositories.other]
location = "/srv/other disk/"

[clusters.other]
endpoints = ["http://127.0.0.1:2379"]
tier = "development"
repositories = ["near"]

[clusters."Payments_FRA"]
endpoints = ["https://127.0.0.1:2379"]
user = "root"
tier = "own"
companions = ["k3s", "rke2"]
repositories = ["near", "other"]
"""
SERVICE = """
[tiers.own]
like = "production"
archive = "7d"

[repositories.near]
location = "/backups"

[clusters.shop]
endpoints = ["https://etcd.shop.svc.cluster.local:2379"]
user = "root"
cacert = "/tls/ca.pem"
cert = "/tls/client.pem"
key = "/tls/client.key"
tier = "own"
maintain = true
repositories = ["near"]
"""
RECEIVERS = [
    "ops@example.org",
    "ntfy+https://push.example/canary?a=1&b=2",
    "/bin/page",
    "/bin/page --token canary",
    "file:/run/secrets/backstay-alerts/chat",
    "file:/run/secrets/backstay-files/hook",
]
ALERTS = f"alert = {json.dumps(RECEIVERS)}\n"
SERVICE_SECRETS = {
    "password": "etcd/etcd-root-password",
    "cacert": "ca/ca.crt",
    "cert": "tls/a.pem",
    "key": "tls/b.pem",
}
SERVICE_WORDS = [
    "--namespace",
    "shop",
    "--backups-claim",
    "nfs",
    *(f"--{name}-secret={key}" for name, key in SERVICE_SECRETS.items()),
]
CASES: dict[str, tuple[str, list[str], dict[str, Any]]] = {
    "kubeadm": (KUBEADM, [], {}),
    "node": (
        KUBEADM,
        ["--node", "cp-1", "--metrics-dir", "/var/lib/node_exporter", "--signing-key-secret", "signing", "--secret", "aws"],
        {"node": "cp-1", "metricsDir": "/var/lib/node_exporter", "secrets": {"signingKey": "signing", "credentials": "aws"}},
    ),
    "k3s": (
        RANCHER,
        ["Payments_FRA", "--namespace", "backups", "--identity-secret", "operator", "--signing-key-secret", "signing",
         "--tolerate", "dedicated", "--schedule", "5 * * * *", "--metrics-dir", "/var/lib/node_exporter"],
        {"cluster": "Payments_FRA", "secrets": {"identity": "operator", "signingKey": "signing"},
         "tolerate": ["dedicated"], "schedule": "5 * * * *", "metricsDir": "/var/lib/node_exporter"},
    ),
    "identities": (
        RANCHER.replace("/srv/other", "/mnt/nas/other"),
        ["Payments_FRA", "--files-secret", "google", "--cluster-dns", "--pod-label", "azure.workload.identity/use=true",
         "--account-annotation", "eks.amazonaws.com/role-arn=arn:aws:iam::1:role/a"],
        {"cluster": "Payments_FRA", "secrets": {"files": "google"}, "clusterDNS": True,
         "podLabels": {"azure.workload.identity/use": "true"},
         "serviceAccount": {"annotations": {"eks.amazonaws.com/role-arn": "arn:aws:iam::1:role/a"}}},
    ),
    "service": (
        SERVICE,
        [*SERVICE_WORDS, "--etcd-image", "etcd:3.6", "--identity-secret", "operator", "--storage-class", "fast", "--run-as", "7",
         "--cpu", "500m"],
        {"cpu": "500m", "secrets": SERVICE_SECRETS | {"identity": "operator"},
         "service": {"backupsClaim": "nfs", "etcdImage": "etcd:3.6", "storageClass": "fast", "runAs": 7}},
    ),
    "service on openshift": (
        SERVICE,
        [*SERVICE_WORDS, "--openshift", "--tolerate", "dedicated", "--node", "n"],
        {"secrets": SERVICE_SECRETS, "service": {"backupsClaim": "nfs"}, "openshift": True, "tolerate": ["dedicated"], "node": "n"},
    ),
    "alerts": (ALERTS + KUBEADM, [], {}),
    "alerts of a service": (ALERTS + SERVICE, SERVICE_WORDS, {"secrets": SERVICE_SECRETS, "service": {"backupsClaim": "nfs"}}),
    "word": (KUBEADM, ["--schedule", "@hourly"], {"schedule": "@hourly"}),
    "openshift": (
        KUBEADM,
        ["--openshift", "--pull-secret", "registry", "--memory", "2Gi", "--scratch-size", "32Gi", "--state-dir", "/srv/state"],
        {"openshift": True, "secrets": {"pull": "registry"}, "memory": "2Gi", "scratch": "32Gi", "stateDir": "/srv/state"},
    ),
}  # fmt: skip
TIERS = [
    'tier = "development"',
    'tier = "staging"',
    'tier = "staging"\nnotice_deletions = false',
    'tier = "staging"\nnotice_deletions = false\nkeep_changes = "7d"',
    'tier = "critical"',
    'tier = "own"\n[tiers.own]\nlike = "production"\nevery = "12h"',
    'tier = "own"\n[tiers.own]\nlike = "staging"\nevery = "45m"',
    'tier = "own"\n[tiers.own]\nevery = "4h"\nrpo = "4h"\nkeep = "7d"\nrto = "1h"',
    'tier = "own"\n[tiers.own]\nlike = "development"\nevery = "2h"\nrpo = "3h"',
    'tier = "own"\nmaintain = true\n[tiers.own]\nschedule = "0 2 * * *"\ntimezone = "Europe/Berlin"\nkeep_daily = 7',
    'tier = "own"\nmaintain = true\ncompanions = ["rke2"]\n[tiers.own]\nschedule = "7 */6 * * *"\nkeep = "7d"\narchive = "2d"',
    'tier = "own"\n[tiers.own]\nlike = "staging"\nschedule = "@hourly"',
    'tier = "own"\n[tiers.own]\nlike = "staging"\nschedule = "03:15"',
]


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return pack_chart(tmp_path_factory.mktemp("chart"), backstay.__version__, "registry.example/backstay")


def helm(package: Path, values: Mapping[str, Any], *options: str) -> subprocess.CompletedProcess[str]:
    """The objects that helm would create, or its errors."""
    command = [peers.tool("helm").program, "template", "backstay", package, "--values", "-", *options]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, timeout=60, check=False)


def objects(package: Path, values: Mapping[str, Any], namespace: str = "kube-system") -> dict[str, Any]:
    """The objects of the chart by kind and name, without tests."""
    done = helm(package, values, "--namespace", namespace, "--skip-tests")
    assert done.returncode == 0, done.stderr
    return by_name([each for each in yaml.safe_load_all(done.stdout) if each])


def by_name(found: list[dict[str, Any]]) -> dict[str, Any]:
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in found if each["kind"] != "Namespace"}


def deployed(place: Path, configuration: str, words: list[str], capsys: pytest.CaptureFixture[str]) -> dict[str, Any]:
    """The objects of `backstay deploy cronjob`."""
    (place / "backstay.toml").write_text(configuration)
    image = ("--image", f"registry.example/backstay:{backstay.__version__}")
    arguments = ["deploy", "cronjob", "--config", str(place / "backstay.toml"), *image, *words, "-o", "json"]
    assert run(arguments, {}) == 0
    return by_name(json.loads(capsys.readouterr().out)["items"])


@pytest.mark.parametrize("case", CASES)
def test_the_chart_creates_the_objects_of_deploy(
    case: str, package: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    configuration, words, values = CASES[case]
    namespace = words[words.index("--namespace") + 1] if "--namespace" in words else "kube-system"
    expected = deployed(tmp_path, configuration, words, capsys)
    assert objects(package, values | {"configuration": configuration}, namespace) == expected


@pytest.mark.parametrize(
    ("layouts", "cacert", "mounted"),
    [
        (["k3s"], "/srv/k3s/server/tls/etcd/server-ca.crt", {"path": "/srv/k3s/server", "type": "Directory"}),
        (["k0s"], "/srv/k0s/pki/etcd/ca.crt", {"path": "/srv/k0s/pki", "type": "Directory"}),
        (["/system/secrets/kubernetes"], "/system/secrets/etcd/ca.crt", {"path": "/system/secrets/etcd/ca.crt"}),
        (["kubespray"], "/etc/ssl/etcd/ssl/ca.pem", {"path": "/etc/etcd.env", "type": "File"}),
        (list(LAYOUTS), "/ca.crt", {"path": "/var/lib/k0s/pki", "type": "Directory"}),
    ],
    ids=["k3s", "k0s", "talos", "kubespray", "all"],
)
def test_a_pod_mounts_the_files_where_its_distribution_has_them(
    layouts: list[str],
    cacert: str,
    mounted: dict[str, str],
    package: Path,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """--data-dir moves the files, and the kubelet of Talos refuses a type that it cannot check."""
    cluster = f'endpoints = ["https://127.0.0.1:2379"]\ncacert = "{cacert}"\ncompanions = {json.dumps(layouts)}'
    text = f'[repositories.a]\nlocation = "/srv/a"\n[clusters.b]\n{cluster}\nrepositories = ["a"]\ntier = "staging"'
    made = objects(package, {"configuration": text})
    assert made == deployed(tmp_path, text, [], capsys)
    volumes = made["CronJob/backstay-b"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]["volumes"]
    assert mounted in [volume.get("hostPath") for volume in volumes]


@pytest.mark.parametrize("tier", TIERS, ids=range(len(TIERS)))
def test_every_tier_has_the_schedule_of_deploy(
    tier: str, package: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster = 'endpoints = ["http://127.0.0.1:2379"]\nrepositories = ["a"]'
    configuration = f'[repositories.a]\nlocation = "/srv"\n[clusters.b]\n{cluster}\n{tier}'
    assert objects(package, {"configuration": configuration}) == deployed(tmp_path, configuration, [], capsys)


def test_the_configuration_may_be_yaml(package: Path) -> None:
    for text in (KUBEADM, RANCHER):
        written = tomllib.loads(text)
        made = objects(
            package, {"configuration": written | {"limit_upload": 10240}, "cluster": list(written["clusters"])[-1]}
        )
        (settings,) = (each["data"]["backstay.toml"] for each in made.values() if each["kind"] == "ConfigMap")
        assert tomllib.loads(settings) == written | {"limit_upload": 10240}


def test_monitoring_is_an_option_and_has_the_projects_rules_and_board(package: Path) -> None:
    monitoring = {"serviceMonitor": True, "rules": True, "dashboard": True, "labels": {"release": "prometheus"}}
    values = {"configuration": KUBEADM, "metricsDir": "/var/lib/metrics"}
    without = objects(package, values)
    made = objects(package, values | {"monitoring": monitoring})
    added = {name: each for name, each in made.items() if name not in without}
    assert sorted(each["kind"] for each in added.values()) == [
        "ConfigMap", "DaemonSet", "PrometheusRule", "Service", "ServiceMonitor",
    ]  # fmt: skip
    reference = CHART.parent.parent / "docs" / "reference"
    rules = yaml.safe_load((reference / "prometheus-rules.yaml").read_text())
    assert added["PrometheusRule/backstay-payments"]["spec"] == rules
    board = added["ConfigMap/backstay-payments-dashboard"]["data"]["backstay.json"]
    assert json.loads(board) == json.loads((reference / "grafana-dashboard.json").read_text())
    for name in ("ServiceMonitor/backstay-payments", "PrometheusRule/backstay-payments"):
        assert added[name]["metadata"]["labels"]["release"] == "prometheus"
    pods = added["DaemonSet/backstay-payments-metrics"]["spec"]["template"]["metadata"]["labels"]
    assert added["Service/backstay-payments-metrics"]["spec"]["selector"] == pods


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ({"secrets": {"identiy": "operator"}}, "'identiy' not allowed"),
        ({"configuration": {"repositories": {"a": {"url": "/srv"}}, "clusters": {"b": {}}}}, "'url' not allowed"),
        ({"configuration": KUBEADM.replace("[clusters", "clusters")}, "`configuration` is not valid TOML"),
        ({"configuration": KUBEADM.replace('"far"]', '"fra"]')}, 'does not define the repository "fra"'),
        ({"configuration": KUBEADM.replace("production", "prod")}, 'the tier "prod" is neither built in'),
        ({"configuration": RANCHER}, "set `cluster` to one of the clusters in `configuration`: Payments_FRA, other"),
        ({"configuration": KUBEADM, "cluster": "paymants"}, "the clusters in `configuration` are: payments"),
        ({"configuration": KUBEADM, "schedule": "0 2 * * 7"}, "use 0 for Sunday"),
        ({}, "set `configuration`"),
    ],
)  # fmt: skip
def test_typing_errors_are_refused_and_named(values: dict[str, Any], said: str, package: Path) -> None:
    done = helm(package, values)
    assert done.returncode != 0
    assert said in done.stderr


def test_the_schema_is_generated_from_the_settings() -> None:
    assert chart_schema.FILE.read_text() == chart_schema.render(), "run `python -m tools.chart_schema`"


def test_the_chart_takes_the_other_forms_of_a_value_too(package: Path) -> None:
    written = tomllib.loads(KUBEADM)
    written["alert"] = ["one@example.org", "ops@example.org"]
    written["tiers"] = {
        "words": {"like": "production", "keep": "30 d", "rto": "1h30m", "archive": "1w"},
        "rules": {"like": "production", "keep": ["1h:2d", "1d:30d"], "rto": "15min"},
        "rule": {"like": "production", "keep": "1d:30d"},
    }
    made = objects(package, {"configuration": written})
    (settings,) = (each["data"]["backstay.toml"] for each in made.values() if each["kind"] == "ConfigMap")
    assert tomllib.loads(settings) == written
    assert read(settings.encode()).mistakes == ()


def test_every_value_is_explained_and_checked() -> None:
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    assert values.keys() | {"global"} == json.loads((CHART / "values.schema.json").read_text())["properties"].keys()


def test_the_same_files_give_the_same_package(package: Path, tmp_path: Path) -> None:
    assert pack_chart(tmp_path, backstay.__version__, "registry.example/backstay").read_bytes() == package.read_bytes()


def test_pods_that_would_lack_a_certificate_are_refused(package: Path, tmp_path: Path) -> None:
    done = helm(package, {"configuration": SERVICE, "service": {"backupsClaim": "nfs"}})
    assert "/tls/ca.pem would not be available" in done.stderr
    (tmp_path / "backstay.toml").write_text(SERVICE)
    assert run(["deploy", "cronjob", "--config", str(tmp_path / "backstay.toml"), "--backups-claim", "nfs"], {}) == 2


@pytest.mark.parametrize(
    "configuration",
    [
        tomllib.loads(ALERTS + KUBEADM),
        tomllib.loads(KUBEADM) | {"alert": RECEIVERS[1]},
        f"alert = '{RECEIVERS[1]}'\n{KUBEADM}",
    ],
)
def test_no_object_contains_a_webhook_url(configuration: Any, package: Path) -> None:
    found = objects(package, {"configuration": configuration})
    assert "canary" not in json.dumps(found)
    assert "file:/run/secrets/backstay-alerts/alert-" in found["ConfigMap/backstay-payments"]["data"]["backstay.toml"]


@pytest.mark.parametrize(
    ("alert", "options"),
    [(r'"https://push.example/\u0063anary"', ()), ('"https://push.example/canary"', ("--is-upgrade",))],
)
def test_the_chart_fails_rather_than_leak_a_webhook_url_or_silently_end_the_alerts(
    alert: str, options: tuple[str, ...], package: Path
) -> None:
    done = helm(package, {"configuration": f"alert = {alert}\n{KUBEADM}"}, *options)
    assert done.returncode
    assert "kubectl create secret generic backstay-payments-alerts -n default --from-literal=alert-1=..." in done.stderr
    assert "anary" not in done.stdout + done.stderr


@pytest.mark.parametrize(
    ("settings", "schedule"),
    [("", "*/2"), ('notice_deletions = false\nkeep_changes = "7d"', "*/2"), ("notice_deletions = false", "*/5")],
)
def test_by_default_two_pods_start_before_kubernetes_compacts_a_change(
    settings: str, schedule: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    found = deployed(tmp_path, KUBEADM.replace('"production"', f'"development"\n{settings}'), [], capsys)
    assert found["CronJob/backstay-payments"]["spec"]["schedule"] == f"{schedule} * * * *"


@pytest.mark.parametrize("is_service", [False, True])
def test_the_conventional_values_reach_every_workload(package: Path, is_service: bool) -> None:
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}, "podAntiAffinity": {}}
    values: dict[str, Any] = {
        "annotations": {"wave": "1"},
        "podAnnotations": {"mesh": "off"},
        "extraEnv": [{"name": "HTTPS_PROXY", "value": "http://proxy:3128"}],
        "extraEnvFrom": [{"configMapRef": {"name": "more"}}],
        "resources": {"requests": {"cpu": "250m"}, "limits": {"memory": "4Gi"}},
        "nodeSelector": {"zone": "a"},
        "affinity": affinity,
        "tolerations": [{"key": "dedicated", "value": "etcd", "effect": "NoSchedule"}],
        "priorityClassName": "backups",
    }
    setup = {"configuration": RANCHER, "cluster": "Payments_FRA", "secrets": {"identity": "operator"}}
    if is_service:
        setup = {"configuration": SERVICE, "secrets": SERVICE_SECRETS, "service": {"backupsClaim": "nfs"}}
    workloads = [
        each for each in objects(package, values | setup).values() if each["kind"] in ("CronJob", "Deployment")
    ]
    assert len(workloads) == (2 if is_service else 3)
    for workload in workloads:
        template = workload["spec"].get("jobTemplate", workload)["spec"]["template"]
        pod = template["spec"]
        (container,) = pod["containers"]
        assert workload["metadata"]["annotations"] == values["annotations"]
        assert template["metadata"]["annotations"]["mesh"] == "off"
        assert (container["env"][-1:], container["envFrom"][1:]) == (values["extraEnv"], values["extraEnvFrom"])
        assert container["resources"] == {
            "requests": {"cpu": "250m", "memory": "256Mi", "ephemeral-storage": "64Mi"},
            "limits": {"memory": "4Gi"},
        }
        assert (pod["nodeSelector"], pod["priorityClassName"]) == ({"zone": "a"}, "backups")
        assert pod["tolerations"][-1:] == values["tolerations"]
        assert pod["affinity"].keys() == affinity.keys() | ({"podAffinity"} if is_service else set())


def test_image_names_are_fully_qualified() -> None:
    """Podman and CRI-O do not assume Docker Hub."""
    containerfile = (CHART.parents[1] / "Containerfile").read_text()
    images = re.findall(r"(?:^FROM |--from=)(\S+:\S+)", containerfile, re.MULTILINE)
    images.append(yaml.safe_load((CHART / "values.yaml").read_text())["monitoring"]["exporter"])
    assert [image.partition("/")[0] for image in images] == ["docker.io", "docker.io", "quay.io"]


def test_the_examples_save_the_control_plane_files_and_every_change() -> None:
    commented = re.findall(r"^#   (.*)", (CHART / "values.yaml").read_text(), re.MULTILINE)
    guide = (CHART.parents[1] / "docs/guide/helm.md").read_text().partition("```yaml")[2].partition("```")[0]
    for example in ("\n".join(commented), guide):
        cluster = yaml.safe_load(example)["configuration"]["clusters"]["payments"]
        assert (cluster["companions"], cluster["keep_changes"]) == (["kubeadm"], "7d")
