"""What must not be done is refused with a next step, and changes nothing."""

import re
from pathlib import Path

from tests.support.hosts.kubelet import ControlPlane
from tests.support.hosts.three_hosts import Hosts, recover, refused
from tests.support.server.member_soak import Report


def test_unsafe_recoveries_are_refused_and_change_nothing(hosts: Hosts, backup: Path, tell: Report) -> None:
    first, second = hosts["cp1"], hosts["cp2"]
    for plane in hosts:
        recover(plane, "--stand-by")
    founded = recover(first, "--from", backup, "--gone", "cp2", "--gone", "cp3")
    hosts.join_all(founded, "cp2", "cp3")
    before = {plane.name: files(plane) for plane in hosts}
    better = re.sub(r"last=\d+", "last=9999", re.sub(r"data=\S+", "data=whole", recover(second, "--look")["survivor"]))
    better = re.sub(r"revision=\d+", "revision=9999999999", better)
    said = [
        refused(first, "--from", backup),
        refused(second, "--join", first.endpoint),
        refused(second, "--join", first.endpoint, "--founder", "1234"),
        refused(second, "--rollback"),
        refused(first, "--from", backup, "--gone", "cp2", "--gone", "cp3", "--seen", better),
    ]
    wanted = [
        "cluster is still available on",
        "is healthy",
        "is not the recovered cluster",
        "the recovered cluster is running on another host",
    ]
    for sentence, words in zip(said, wanted, strict=False):
        assert words in sentence
    assert {plane.name: files(plane) for plane in hosts} == before
    manifest = first.manifests / "etcd.yaml"
    sound = manifest.read_text()
    first.kubelet.pause()
    manifest.write_text(sound.replace("- --name=", "- --force-new-cluster=true\n    - --name="))
    said.append(refused(first, "--from", backup, "--cluster-name", "cp1"))
    manifest.write_text(sound)
    first.kubelet.go_on()
    assert "--force-new-cluster" in said[-1]
    assert all("next:" in sentence for sentence in said)
    assert {plane.name: files(plane) for plane in hosts} == before
    tell("10 refusals", f"{len(said)} errors with a next step, no file changed")


def files(plane: ControlPlane) -> dict[str, bytes]:
    """Everything of the host but what its programs write, and the diagnostic log, which also notes a refusal."""
    found, log = {}, plane.path("/var/lib/backstay/log")
    for place in ("/etc/kubernetes", "/var/lib/backstay"):
        paths = (path for path in plane.path(place).rglob("*") if path.is_file() and log not in path.parents)
        found |= {str(path): path.read_bytes() for path in paths}
    return found | {str(path): b"" for path in plane.data.parent.iterdir()}
