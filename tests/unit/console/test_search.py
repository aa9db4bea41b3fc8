"""The search understands what people type, and every long list can be sorted and read to its end."""

import html
import json
import re
import shlex
from collections.abc import Iterator
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.console.tables import cell_order
from tests.support.backups.sample_repository import Cluster
from tests.support.console.console_pages import follow, text_of
from tests.support.console.console_server import ConsoleClient, served, site_of

MANY = 205


def put(cluster: Cluster, place: str, kind: str, metadata: dict[str, Any] | None = None, **more: Any) -> None:
    """Store an object as JSON below `/registry/PLACE`."""
    *_, namespace, name = place.split("/")
    version = {"Deployment": "apps/v1", "Policy": "kyverno.io/v1"}.get(kind, "v1")
    item = {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": namespace, **(metadata or {})}}
    cluster.put(f"/registry/{place}".encode(), json.dumps(item | more).encode())


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    directory, cluster = tmp_path_factory.mktemp("search"), Cluster()
    for namespace in ("shop", "other"):
        put(cluster, f"deployments/{namespace}/web", "Deployment", spec={"selector": {"matchLabels": {"app": "web"}}})
    owner = {"ownerReferences": [{"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}]}
    for name, restarts in (("web-1", 9), ("web-2", 10)):
        status = {"phase": "Running", "containerStatuses": [{"name": "c", "restartCount": restarts}]}
        labels = {"labels": {"app": "web", "number": name[-1]}}
        put(cluster, f"pods/shop/{name}", "Pod", labels | owner, spec={"nodeName": f"node-{name[-1]}"}, status=status)
    ending = {"deletionTimestamp": "2026-12-24T10:00:00Z", "annotations": {"team": "blue"}}
    put(cluster, "pods/shop/cart", "Pod", ending, status={"phase": "Running"})
    put(cluster, "kyverno.io/policies/shop/strict", "Policy")
    put(cluster, "configmaps/shop/settings", "ConfigMap", data={"text": "level=debug on Db.Example.Org"})
    put(cluster, "secrets/shop/login", "Secret", data={"password": "c2VjcmV0"})
    for name in ("old-login", "old-token"):
        put(cluster, f"secrets/shop/{name}", "Secret")
        cluster.delete(f"/registry/secrets/shop/{name}".encode())
    for number in range(MANY):
        put(cluster, f"serviceaccounts/many/robot-{number}", "ServiceAccount")
    for number in range(40):
        cluster.put(b"/calico/Block%d/address" % number, b"x" * number)
    with served(site_of(cluster.file(directory / "k.db"), directory / "state")) as found:
        yield found


def names(console: ConsoleClient, target: str) -> list[str]:
    answer = console.get(target)
    assert answer.status == 200
    return re.findall(r'<a class="name" href="/k.db/object/[^/]*/([^"?]+)', answer.body)


def link(console: ConsoleClient, target: str, text: str) -> str:
    """The address of the link with this text; empty if the page has none."""
    found = re.search(rf'href="([^"]+)">{re.escape(text)}<', console.get(target).body)
    return html.unescape(found[1]) if found else ""


@pytest.mark.parametrize(
    ("wanted", "found"),
    [
        ("pod", "shop/cart shop/web-1 shop/web-2"),
        ("Deployment+web", "other/web shop/web"),
        ("deploy/shop/web", "shop/web"),
        ("WEB-*", "shop/web-1 shop/web-2"),
        ("kyverno", "shop/strict"),
        ("app=web,number!=1", "shop/web-2"),
        ("pods+number+in+(1,+3)", "shop/web-1"),
        ("team=blue", "shop/cart"),
        ("spec.nodeName=node-2", "shop/web-2"),
        ("db.example.org", "shop/settings"),
        ("level=debug", "shop/settings"),
        ("pods+terminating", "shop/cart"),
        ("c2VjcmV0", ""),
        ("data.password=c2VjcmV0", ""),
    ],
)
def test_the_search_takes_kinds_names_labels_fields_and_texts(console: ConsoleClient, wanted: str, found: str) -> None:
    assert names(console, f"/k.db/objects?q={wanted}") == found.split()


@pytest.mark.parametrize(
    "wanted",
    [
        "pod", "web", "Deployment+web", "deploy/shop/web", "WEB-*", "kyverno", "robot-19", "app=web,number!=1", "team=blue",
        "spec.nodeName=node-2", "db.example.org", "level=debug", "pods+terminating", "old-", "secret+old-token",
    ],
)  # fmt: skip
def test_the_command_of_a_search_prints_the_objects_of_the_page_and_no_others(
    console: ConsoleClient, wanted: str, capsys: pytest.CaptureFixture[str]
) -> None:
    page = console.get(f"/k.db/objects?q={wanted}").body
    line = text_of(page.partition('class="same-as">')[2].partition("</code>")[0]).partition("backstay ")[2]
    assert run(shlex.split(line), {}) == 0
    every = r"\b(?:web(?:-\d)?|cart|strict|settings|(?:old-)?login|old-token|robot-\d+)(?=\s|$)"
    listed = " ".join(re.findall(r'<a class="name"[^>]*>([^<]+)', page))
    assert set(re.findall(every, capsys.readouterr().out)) == set(re.findall(every, listed)) != set()


def test_a_search_stays_in_its_namespace_and_offers_only_kinds_with_matches(console: ConsoleClient) -> None:
    page = console.get("/k.db/objects?ns=shop&q=web").body
    assert 'name="ns" value="shop"' in page.partition("</header>")[0]
    assert "Kind all 3 Workloads pods 2 deployments 1 Equivalent command" in text_of(page)


def test_keys_beside_the_objects_are_found(console: ConsoleClient) -> None:
    assert "40 keys under /calico/" in follow(console, "/k.db/objects?q=/calico/")
    assert link(
        console, "/k.db/objects?q=block7", "This text also appears in the names of keys that are not Kubernetes objects"
    )
    assert "1 key with Block7 in the name" in follow(console, "/k.db/keys?q=block7")
    assert follow(console, "/k.db/keys?prefix=/calico").count("… Block") == 2 * 40  # beside the list, and for phones


@pytest.mark.parametrize("query", ["ns=many", "q=robot", "kind=sa&sort=-Name"])
def test_a_long_list_is_read_to_its_end_and_back(console: ConsoleClient, query: str) -> None:
    first = f"/k.db/objects?{query}"
    second, last = link(console, first, "Next"), link(console, first, "Last")
    assert len({each for target in (first, second, last) for each in names(console, target)}) == MANY
    assert (link(console, last, "Previous"), link(console, last, "Next")) == (second, "")


def test_a_click_on_a_column_sorts_by_it(console: ConsoleClient) -> None:
    by_restarts = link(console, "/k.db/objects?kind=pods", "Restarts")
    assert names(console, by_restarts) == ["shop/web-2", "shop/web-1", "shop/cart"]
    assert names(console, link(console, by_restarts, "Restarts ↓"))[0] == "shop/cart"
    largest = follow(console, link(console, "/k.db/keys?prefix=/calico/", "Bytes"))
    assert largest.index("Block39/address") < largest.index("Block38/address")


@pytest.mark.parametrize(
    "cells", [["59s", "5m3s", "2d", "1y"], ["500Mi", "2Gi"], ["9 (1m ago)", "10 (2s ago)"], ["web-2", "Web-10"]]
)
def test_cells_are_sorted_by_value_and_not_by_text(cells: list[str]) -> None:
    assert sorted(reversed(cells), key=cell_order) == cells


def test_an_object_leads_to_its_pods_and_its_owner(console: ConsoleClient) -> None:
    deployment = "/k.db/object/deployments.apps/shop/web"
    assert names(console, link(console, deployment, "Pods")) == ["shop/web-1", "shop/web-2"]
    assert link(console, "/k.db/object/pods/shop/web-1", "web") == deployment
