"""`backstay serve` takes the place of a real cluster's etcd, on its directory, and gives it back."""

import yaml

from tests.support.kubernetes.real_cluster import ETCD_MANIFEST, Host, Scenario
from tools.image.facts import image_name


def test_kubernetes_runs_on_backstay_serve_and_then_on_etcd_again(host: Host, scenario: Scenario) -> None:
    host.import_backstay()
    original = host.guest.read(ETCD_MANIFEST)
    pod = yaml.safe_load(original)
    (container,) = pod["spec"]["containers"]
    container["image"] = image_name()
    container["command"][:1] = ["backstay", "serve"]
    container["securityContext"] = {"runAsUser": 0}

    with scenario.outage(host, "(to serve)"):
        host.guest.write(ETCD_MANIFEST, yaml.safe_dump(pod))
        host.until("! pgrep -x etcd && ectl endpoint health", 300)
    assert scenario.lost == set()
    host.open_shop()
    host.save()
    assert host.diagnosis()["cause"] == "none"

    with scenario.outage(host, "(to etcd)"):
        host.guest.write(ETCD_MANIFEST, original)
        host.until("pgrep -x etcd && ectl endpoint health")
    assert "/registry/deployments/production/web" in scenario.after
    assert scenario.lost == set()
