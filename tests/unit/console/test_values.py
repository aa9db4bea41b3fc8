"""The console displays values as they are stored, finds their differences, and names the writers of the changed fields."""

import json
import random
from collections.abc import Iterator
from typing import Any

import pytest

from backstay.console.object_versions import field_of
from backstay.console.text_diff import common_lines, side_by_side
from tests.support.backups.sample_repository import Cluster
from tests.support.console.console_pages import follow, text_of
from tests.support.console.console_server import ConsoleClient, served, site_of

LINES = [f"line {number}" for number in range(7000)]
JSON = '{"version":1.10,"limit":1e400,"host":"first","host":"second","text":"\\u00e9 {a,  b}","none":[ ]}'
VERSIONS = {
    "/json": [JSON.replace("1.10", "1.1"), JSON],
    "/twice": ["unchanged value"] * 2,
    "/digest": ["a" * 100 + "old", "a" * 100 + "new"],
    "/late": ["\n".join(LINES), "\n".join(["added", *LINES[:6500], "edited", *LINES[6501:]])],
    "/large": ["a" + "é" * 600_000],
    "-dash": ["value of dash"],
}


def entry(manager: str, fields: dict[str, Any], minute: int, subresource: str = "") -> dict[str, Any]:
    time = f"2026-12-21T11:{minute:02}:00Z"
    return {"manager": manager, "operation": "Update", "time": time, "subresource": subresource, "fieldsV1": fields}


def deployment(replicas: int, image: str, *managers: dict[str, Any]) -> bytes:
    containers = [{"name": "web", "image": image}, {"name": "proxy", "image": "proxy:1"}]
    return json.dumps(
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "shop", "managedFields": managers},
            "spec": {"replicas": replicas, "template": {"spec": {"containers": containers}}},
            "status": {"replicas": replicas},
        }
    ).encode()


def image_of(name: str) -> dict[str, Any]:
    return {"f:spec": {"f:template": {"f:spec": {"f:containers": {f'k:{{"name":"{name}"}}': {"f:image": {}}}}}}}


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    directory = tmp_path_factory.mktemp("values")
    cluster, key = Cluster(), b"/registry/deployments/shop/web"
    status = {"f:status": {"f:replicas": {}}}
    cluster.put(key, deployment(3, "web:1", entry("backstay-unfinished", image_of("web"), 1)))
    managers = [
        entry("kubectl", {"f:spec": {"f:replicas": {}}}, 2, "scale"),
        entry("injector", image_of("proxy"), 3),
        entry("kube-controller-manager", status, 4, "status"),
    ]
    cluster.put(key, deployment(0, "web:1", *managers))
    cluster.put(key, deployment(0, "web:2", *managers, entry("deployer", image_of("web"), 5)))
    for name, values in VERSIONS.items():
        for value in values:
            cluster.put(name.encode(), value.encode())
    with served(site_of(cluster.file(directory / "file"), directory / "state")) as found:
        yield found


def test_json_keeps_its_numbers_escapes_and_repeated_names(console: ConsoleClient) -> None:
    page = follow(console, "/file/key?k=/json&only=1")
    for stored in ('"version": 1.10,', "1e400", '"host": "first",', '"host": "second",', '"\\u00e9 {a, b}"', "[]"):
        assert stored in page
    assert "1.1 1.10" in page.partition("Version history")[2]
    assert "{a,  b}" in console.get("/file/key?k=/json&only=1").body


def test_a_value_that_was_written_twice_is_displayed(console: ConsoleClient) -> None:
    assert "1 unchanged value This version has the same value" in follow(console, "/file/key?k=/twice")


def test_long_values_that_differ_near_the_end_look_different(console: ConsoleClient) -> None:
    assert "aaa old new" in follow(console, "/file/key?k=/digest").partition("Version history")[2]
    field = field_of("image", "x/" + "a b " * 50 + "1", "x/" + "a b " * 50 + "2")
    assert (field.old, field.new) == ("1", "2")


def test_only_the_changed_lines_of_a_long_value_are_marked(console: ConsoleClient) -> None:
    body = console.get("/file/key?k=/late").body
    assert body.count('class="row change"') == 2
    assert "<ins>edited</ins>" in body


def test_text_is_not_binary_because_of_where_it_is_cut(console: ConsoleClient) -> None:
    assert "1,200,001 bytes, text" in follow(console, "/file/key?k=/large")


def test_a_key_that_starts_like_an_option_is_downloaded(console: ConsoleClient) -> None:
    assert console.get("/file/key?k=-dash&as=raw")[::2] == (200, "value of dash")


def test_a_change_is_credited_to_the_writer_of_the_changed_fields(console: ConsoleClient) -> None:
    assert "21 Dec 11:02 by kubectl spec.replicas" in follow(console, "/file/changes?from=2&to=3")
    assert "11:05 by kubectl, deployer spec.replicas" in follow(console, "/file/changes?from=2&to=4")
    assert "kubectl modified the object" in follow(console, "/file/object/deployments.apps/shop/web?rev=3&from=2")


def test_a_restored_object_is_not_credited_to_a_temporary_field_manager(console: ConsoleClient) -> None:
    page = follow(console, "/file/object/deployments.apps/shop/web?rev=2")
    assert "created by backstay kube restore" in page
    assert "unfinished" not in page


@pytest.mark.parametrize(
    ("query", "expected"),
    [("from=4&to=2", "from=2&to=4"), ("from=3&to=3", "from=2&to=3"), ("from=1&to=1", "from=1&to=2")],
)
def test_the_older_state_is_always_compared_with_the_newer(console: ConsoleClient, query: str, expected: str) -> None:
    assert console.get(f"/file/changes?{query}").headers["Location"] == f"/file/changes?{expected}"


@pytest.mark.parametrize("target", ["objects?kind=nonsense", "objects?rev=999", "object/pods/shop/absent"])
def test_an_error_page_gives_no_command_line_advice(console: ConsoleClient, target: str) -> None:
    step = text_of(console.get(f"/file/{target}").body).partition("Next step")[2].partition("Read-only")[0]
    assert "--" not in step
    assert "backstay " not in step


def test_the_common_lines_are_a_longest_common_subsequence() -> None:
    chance = random.Random(1)
    for _ in range(300):
        before, after = (chance.choices("abc", k=chance.randrange(9)) for _ in range(2))
        lengths = [[0] * (len(after) + 1) for _ in range(len(before) + 1)]
        for old, line in enumerate(before):
            for new, other in enumerate(after):
                matched = lengths[old][new] + (line == other)
                lengths[old + 1][new + 1] = max(matched, lengths[old][new + 1], lengths[old + 1][new])
        assert len(common_lines(before, after)) == lengths[-1][-1]
        rows = side_by_side(before, after, whole=True)
        assert [row.old.number for row in rows if row.old.number] == list(range(1, len(before) + 1))
        assert [row.new.number for row in rows if row.new.number] == list(range(1, len(after) + 1))
        assert sum(not row.is_change for row in rows) == lengths[-1][-1]
