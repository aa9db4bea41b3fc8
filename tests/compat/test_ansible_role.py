"""The Ansible role manages three clusters with one recovery kit, against real ansible-core, sshd and MinIO."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

from backstay.resolve.kits import read_kit_file
from backstay.testing import Etcd
from tests.support.harness import peers
from tests.support.hosts.ansible_fleet import AnsibleFleet
from tests.support.services.blob_servers import MinioServer

CLUSTERS = {"fra": ["fra1", "fra2"], "ams": ["ams1"], "lon": ["lon1"]}


class Office(NamedTuple):
    fleet: AnsibleFleet
    old: MinioServer
    new: MinioServer


@pytest.fixture
def office(tmp_path: Path, etcd: Etcd) -> Iterator[Office]:
    with ExitStack() as stack:
        providers = []
        for name in ("old", "new"):
            (tmp_path / name).mkdir()
            providers.append(stack.enter_context(MinioServer(peers.tool("minio"), tmp_path / name)))
            providers[-1].mc("mb", "s3/etcd")
        fleet = AnsibleFleet(tmp_path, CLUSTERS)
        stack.enter_context(fleet.sshd)
        (fleet.home / "clusters").mkdir()
        for cluster in CLUSTERS:
            (fleet.home / f"clusters/{cluster}.toml").write_text(
                f'[repositories.{cluster}-far]\nlocation = "{location(providers[0], cluster)}"\n[clusters.{cluster}]\n'
                f'endpoints = ["{etcd.endpoint}"]\ntier = "production"\nrepositories = ["{cluster}-far"]\n'
            )
        yield Office(fleet, *providers)


def location(provider: MinioServer, cluster: str) -> str:
    return f"s3://etcd/{cluster}?endpoint={provider.endpoint}"


def new_key(provider: MinioServer, name: str, suffix: str, policy: str = "readwrite") -> dict[str, str]:
    provider.mc("admin", "user", "add", "s3", name, f"{name}-canary")
    provider.mc("admin", "policy", "attach", "s3", policy, "--user", name)
    return {f"AWS_ACCESS_KEY_ID{suffix}": name, f"AWS_SECRET_ACCESS_KEY{suffix}": f"{name}-canary"}


def for_all(key: dict[str, str]) -> dict[str, str]:
    return {f"{name}_FOR_{cluster.upper()}_FAR": value for name, value in key.items() for cluster in CLUSTERS}


def objects(provider: MinioServer) -> list[str]:
    return provider.mc("ls", "--recursive", "s3/etcd").splitlines()


def backups(fleet: AnsibleFleet, cluster: str, key: dict[str, str]) -> int:
    return len(json.loads(fleet.backstay("list", "--config=clusters", "--cluster", cluster, "-ojson", **key).stdout))


def require_no_change(office: Office, *options: str, status: int = 0) -> str:
    """Run a play that must leave the hosts and the buckets as they are, and return its output."""
    before = (office.fleet.files(), objects(office.old), objects(office.new))
    play = office.fleet.play(*options)
    assert play.status == status, play.failures
    assert (office.fleet.files(), objects(office.old), objects(office.new)) == before
    assert (play.total("changed") > 0) == ("--check" in options)
    return play.output


def converge(fleet: AnsibleFleet, *options: str) -> None:
    play = fleet.play(*options)
    assert play.status == 0, play.failures
    assert play.total("changed") > 0


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_three_clusters_are_set_up_rotated_and_moved_from_one_inventory(office: Office) -> None:
    fleet, old, new = office
    fleet.backstay("init", "first", "--new-identity", "operator.key", "--recovery-kit", "kit.txt")
    kit = fleet.home / "kit.txt"
    first = new_key(old, "key-one", "")
    fleet.variables |= {"backstay_credentials": for_all(first), "backstay_recovery_kit": str(kit)}

    require_no_change(office, "--check")
    converge(fleet)
    assert set(read_kit_file(kit).locations) >= {location(old, cluster) for cluster in CLUSTERS}
    for cluster in CLUSTERS:
        fleet.backstay("verify", location(old, cluster), "--identity", "operator.key", **first)
    fleet.variables |= {"backstay_recovery_kit": "", "backstay_recovery_kit_text": kit.read_text()}
    require_no_change(office)
    fleet.variables["backstay_package"] = ""  # the remaining plays are faster without the installation

    second = new_key(old, "key-two", "")
    fleet.variables["backstay_credentials"] = for_all(second)
    assert "fra2: save AWS_ACCESS_KEY_ID_FOR_FRA_FAR" in require_no_change(office, "--check", "--diff")
    old.mc("admin", "user", "remove", "s3", "key-one")
    before = backups(fleet, "lon", second)
    converge(fleet)
    assert backups(fleet, "lon", second) == before + 1
    assert not [path for path, content in fleet.files().items() if b"key-one" in content]

    third = new_key(new, "key-three", "_FOR_TARGET")
    fleet.backstay("copy", "ams-far", location(new, "ams"), "--switch", "--config=clusters/ams.toml", **second, **third)
    third = {name.removesuffix("_FOR_TARGET"): value for name, value in third.items()}
    fleet.variables["backstay_credentials"] = for_all(second) | {f"{name}_FOR_AMS_FAR": third[name] for name in third}
    before = backups(fleet, "ams", third)
    converge(fleet, "--limit=ams")
    assert backups(fleet, "ams", third) == before + 1

    old.mc("rm", "--recursive", "--force", "s3/etcd/lon")
    fleet.backstay("revoke", location(old, "fra"), "fra2", "--root-key", kit, **second)
    refusals = require_no_change(office, status=2)
    assert "backstay init lon-far --root-key KIT" in refusals
    assert "fra2 has been revoked" in refusals

    keys = read_kit_file(kit).keys
    private = (keys.root.as_text(), keys.identities[0].secret, "AGE-SECRET-KEY", "personal-canary")
    assert not [secret for secret in (*private, "-canary") if secret in "".join(fleet.outputs)]
    assert not [path for path, content in fleet.files().items() if any(one.encode() in content for one in private)]
