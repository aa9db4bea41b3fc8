"""A `kube restore` that is repeated without its obstacle ends like one that never had it, on generated families of objects."""

import random
from contextlib import suppress
from pathlib import Path

import pytest

from backstay.errors import ResourceUnknown
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import (
    DEFINITION,
    GROUP,
    ORDER,
    PASSWORD,
    ROOT,
    SHOP,
    Json,
    actions,
    backup,
    made,
    owned_by,
    put_all,
    restore,
)
from tests.support.kubernetes.small_cluster import etcd as etcd
from tests.support.kubernetes.small_cluster import server as server

pytestmark = pytest.mark.slow

CASES = 12


def family(chance: random.Random) -> list[Json]:
    """Two Secrets, a Deployment that uses one, and a chain of custom objects that own some of the three."""
    orders = [made("Order", "o0", f"{GROUP}/v1", spec={"n": 0})]
    for number in range(1, chance.randint(2, 3)):
        orders.append(made("Order", f"o{number}", f"{GROUP}/v1", spec={"n": number}, metadata=owned_by(orders[-1])))
    secrets = [
        made("Secret", name, data={"p": "cA=="}, metadata=owned_by(chance.choice(orders))) for name in ("s0", "s1")
    ]
    pod = {"containers": [{"name": "main", "envFrom": [{"secretRef": {"name": "s0"}}]}]}
    owner = owned_by(chance.choice(orders)) if chance.random() < 0.3 else {}
    return [*orders, *secrets, made("Deployment", "web", "apps/v1", spec={"template": {"spec": pod}}, metadata=owner)]


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("seed", range(CASES))
def test_a_repeated_restore_brings_what_was_refused_or_excluded(
    seed: int, server: SmallApiServer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    chance = random.Random(seed)
    objects = {each["metadata"]["name"]: each for each in family(chance)}
    source = backup(tmp_path, ROOT, SHOP, DEFINITION, *objects.values())
    words = [chance.choice(["deployment/web", "secret/s0", "secrets"]), "-n", "shop"]
    assert restore(server, source, *words, "--dry-run", "-o", "json") == 0
    planned = sorted(objects.keys() & {name.partition("/")[2] for name in actions(capsys)})
    victim = chance.choice([name for name in planned if name not in words[0]])
    obstacle = chance.choice([[], ["--exclude", "crd"], ["--exclude", f"{objects[victim]['kind']}/{victim}"]])

    def refuse(method: str, path: str, body: Json) -> tuple[int, Json] | None:
        is_victim = method == "POST" and body.get("metadata", {}).get("name") == victim
        return (422, {"message": "no"}) if is_victim and not obstacle else None

    def find(name: str) -> Json | None:
        with suppress(ResourceUnknown):  # its definition is not restored
            return server.find(objects[name]["kind"].lower(), name, "shop")
        return None

    server.refuse = refuse
    assert restore(server, source, *words, *obstacle, "-y", "--wait", "1s") in (0, 3)
    assert not all(map(find, planned))
    server.refuse = lambda method, path, body: None
    assert restore(server, source, *words, "-y") == 0
    restored = {name: found["metadata"] for name in planned if (found := find(name))}
    assert sorted(restored) == planned
    for name, metadata in restored.items():
        owners = objects[name]["metadata"].get("ownerReferences", ())
        linked = [owner["uid"] for owner in metadata.get("ownerReferences", ())]
        assert linked == [restored[owner["name"]]["uid"] for owner in owners], name


@pytest.mark.parametrize(
    "metadata",
    [{}, {"uid": "new", **owned_by(made("Deployment", "other", "apps/v1"))}],
    ids=["orphaned", "adopted"],
)
def test_an_object_that_does_without_its_owner_does_not_bring_it_back(
    metadata: Json, server: SmallApiServer, etcd: EtcdProcess, tmp_path: Path
) -> None:
    put_all(etcd, SHOP, DEFINITION, made("Secret", "order-password", data=PASSWORD["data"], metadata=metadata))
    source = backup(tmp_path, ROOT, SHOP, DEFINITION, ORDER, PASSWORD)
    assert restore(server, source, "secret/order-password", "-n", "shop", "-y") == 0
    assert server.writes == []
