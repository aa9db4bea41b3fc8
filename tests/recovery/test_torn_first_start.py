"""A power cut can tear the first write of etcd's database. No backup exists then, so the advice must not only demand one."""

import itertools
import json
import shutil
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.recover.sources.choice import IF_NEVER_USED
from tests.support.harness import peers
from tests.support.harness.sampling import few
from tests.support.hosts.simulated_statefulset import SimulatedStatefulSet
from tests.support.incidents.followed_advice import DOCTOR
from tests.support.incidents.generated_incidents import Incident, settle, staged
from tests.unit.formats.pages import file_of, leaf_page

PAGE = 4096
NEW = file_of({3: leaf_page(3, [])}, root=3, freelist=2)
"""The four pages that bbolt writes first. The freelist, page 2, has not reached the disk."""
TEARS = {
    "cut": NEW[: 2 * PAGE],
    "no-meta": bytes(2 * PAGE) + NEW[2 * PAGE :],
    "no-root": NEW[: 3 * PAGE] + bytes(PAGE),
    "no-freelist": NEW,
}
CASES = list(itertools.product(TEARS, ("unit", "pod", "container")))


def tear(data: Path, kind: str) -> None:
    shutil.rmtree(data / "member", ignore_errors=True)
    (data / "member/snap").mkdir(parents=True)
    (data / "member/snap/db").write_bytes(TEARS[kind])


@pytest.mark.parametrize("case", few(CASES, 3), ids="-".join)
def test_the_advice_lets_a_new_etcd_start(case: tuple[str, str], tmp_path: Path) -> None:
    kind, setup = case
    with staged(Incident(setup, 1, "3.5.35"), tmp_path) as site:
        host = site.subject
        host.stop()
        tear(host.data, kind)
        logged = host.log.stat().st_size
        host.start()
        host.plane.wait_for(lambda: host.log.stat().st_size > logged, "etcd is not started")
        settle(host)
        report = json.loads(host.backstay(*DOCTOR).out)
        assert IF_NEVER_USED in report["decision"]
        assert report["repair"] is None, "a cluster that has lost its data can look the same"
        assert IF_NEVER_USED in host.backstay("recover", "--yes", "-o", "json").err
        (host.data / "member").rename(host.data / "member.old")
        host.stop()
        host.start()
        host.wait_serving()


def test_a_directory_without_an_installation_gets_the_same_advice(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    tear(tmp_path / "data", "no-meta")
    run([*DOCTOR, "--data-dir", str(tmp_path / "data")], {"BACKSTAY_HOST_ROOT": str(tmp_path)})
    assert IF_NEVER_USED in json.loads(capsys.readouterr().out)["decision"]


def test_pods_get_the_same_advice(tmp_path: Path) -> None:
    pods = SimulatedStatefulSet(tmp_path, peers.newest(), replicas=1)
    tear(pods.data(0), "cut")
    with pods:
        assert IF_NEVER_USED in str(pods.run("recover", "--yes")[1])
