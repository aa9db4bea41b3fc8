"""Every page of the console over a repository with two weeks of a cluster: what it says first, its links, and what it hides."""

import base64
import html
import json
import re
import shlex
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from backstay.blobs.local import LocalStore
from backstay.cli.app import build_root
from backstay.kube.api_server.kubeconfig import kubeconfig_to_name
from tests.support.backups.past_cluster import past_cluster
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.commands.command_parser import backstay_lines, parse
from tests.support.console.console_pages import text_of, values_of_secrets
from tests.support.console.console_server import ConsoleClient, served, site_of

pytestmark = pytest.mark.slow

BACKUPS = 7


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleClient]:
    directory = tmp_path_factory.mktemp("console")
    (directory / "near").mkdir()
    past_cluster(directory / "near", backups=BACKUPS)
    with served(
        site_of(directory / "near", directory / "state"), {"BACKSTAY_STATE_DIR": str(directory / "state")}
    ) as found:
        yield found


def links_in(body: str) -> set[str]:
    """All links of a page, except downloads and those that need a running etcd."""
    return {
        html.unescape(each)
        for each in re.findall(r'<a [^>]*href="([^"#]+)"', body)
        if not re.search("as=|to=live", each)
    }


def test_the_first_page_is_that_of_the_only_cluster(console: ConsoleClient) -> None:
    assert console.get("/").headers["Location"] == "/prod"
    said = text_of(console.get("/prod").body)
    assert f"{BACKUPS} backups since" in said
    assert "The number of keys fell by" in said


def test_a_deleted_namespace_is_two_clicks_away(console: ConsoleClient) -> None:
    home = console.get("/prod").body
    target = html.unescape(re.findall(r'href="([^"]+)">What was deleted\?', home)[0])
    page = console.get(console.get(target).headers["Location"]).body
    assert "<h1>Namespace production was deleted</h1>" in page
    assert "backstay kube restore" in text_of(page)
    before = html.unescape(re.findall(r'href="([^"]+)">View before deletion', page)[0])
    assert "All objects in production" in text_of(console.get(before).body)


@pytest.mark.extended
def test_every_link_of_the_pages_works_and_every_command_parses(console: ConsoleClient) -> None:
    seen: set[str] = {"/prod"}
    waiting = ["/prod", "/prod/changes", "/prod/keys", "/prod/objects?kind=deployments.apps&ns=staging"]
    kinds: dict[str, int] = {}
    commands: set[str] = set()
    while waiting:
        target = waiting.pop()
        answer = console.get(target)
        assert answer.status in (200, 303), (target, text_of(answer.body))
        commands |= {text_of(each) for each in re.findall(r'<div class="command"><code>(.*?)</code>', answer.body)}
        found = links_in(answer.body) if answer.status == 200 else {answer.headers["Location"]}
        for each in sorted(found - seen) if "list=" not in target else ():  # test_numbers.py follows these lists
            parts = urlsplit(each)
            kind = f"{parts.path.split('/')[2:3]}{sorted(part.partition('=')[0] for part in parts.query.split('&'))}"
            kinds[kind] = kinds.get(kind, 0) + 1
            if kinds[kind] <= 2:
                waiting.append(each)
            seen.add(each)
    assert len(kinds) > 10
    assert len({" ".join(each.split()[1:3]) for each in commands}) > 8
    for each in commands:
        for words in backstay_lines(each):
            parse(build_root(), words)


def test_a_relative_time_leads_to_the_backup_that_it_means(console: ConsoleClient) -> None:
    answer = console.get("/prod/objects?at=8h&ns=staging")
    assert answer.status == 303
    assert re.fullmatch(r"/prod/objects\?at=\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ&ns=staging", answer.headers["Location"])


def test_an_object_shows_who_wrote_it_and_all_its_versions(console: ConsoleClient) -> None:
    said = text_of(console.get("/prod/object/deployments.apps/production/catalog").body)
    assert "This object no longer exists. It was deleted" in said
    assert "kube-data" in said
    assert "created by kube-data" in said
    assert "backstay kube restore" in said


def test_a_difference_begins_with_who_changed_which_field(console: ConsoleClient) -> None:
    page = console.get("/prod/object/deployments.apps/production/catalog").body
    target = html.unescape(re.findall(r'href="([^"]+)">What changed', page.partition("changed by roller")[2])[0])
    assert re.search(r"roller modified the object: image …/catalog:\s*2\.0 2\.1", text_of(console.get(target).body))


def test_a_backup_leads_to_the_changes_since_the_backup_before(console: ConsoleClient) -> None:
    backups = re.findall(r'href="(/prod/backup\?[^"]+)"', console.get("/prod").body.partition("<tbody>")[2])
    pages = [console.get(html.unescape(each)).body for each in backups]
    links = [re.findall(r'href="([^"]+)">Compare with the previous backup', each) for each in pages]
    assert links[-1] == []
    headings = [text_of(console.get(html.unescape(link)).body) for [link] in links[:-1]]
    assert sum("Namespace production was deleted" in each for each in headings) == 1


def test_the_difference_of_an_object_has_its_command(console: ConsoleClient) -> None:
    page = console.get("/prod/object/deployments.apps/production/catalog").body
    target = next(html.unescape(each) for each in re.findall(r'href="([^"]+)">What changed', page))
    page = console.get(target).body
    assert re.search('class="row change"', page)
    words = shlex.split(
        text_of(page.partition('class="same-as">')[2].partition("</code>")[0]).partition("backstay ")[2]
    )
    found = console.run(words)
    changed = [each for each in found.splitlines() if re.match(r"[-+](?![-+])", each) and "resourceVersion" not in each]
    assert changed


def test_a_page_and_its_command_give_the_same(console: ConsoleClient) -> None:
    found = json.loads(console.get("/prod/objects?kind=deployments.apps&ns=staging&as=json").body)
    page = console.get("/prod/objects?kind=deployments.apps&ns=staging").body
    names = [each["metadata"]["name"] for each in found["items"]]
    assert names == re.findall(r'<a class="name" href="[^"]*/object/[^"]*">([^<]+)</a>', page)


def test_the_value_of_a_secret_is_on_no_page(console: ConsoleClient) -> None:
    with_value = console.get("/prod/object/secrets/staging/opaque?as=yaml").body
    targets = [
        "/prod/object/secrets/staging/opaque",
        "/prod/key?k=/registry/secrets/staging/opaque",
        "/prod/key?k=/registry/secrets/staging/opaque&form=hex",
        "/prod/keys?prefix=/registry/secrets/staging/",
        "/prod/keys?prefix=/registry/secrets/staging/&as=json",
        "/prod/key?k=/registry/secrets/staging/opaque&as=json",
        "/prod/changes?ns=staging",
    ]
    pages = [with_value, *(console.get(each).body for each in targets)]
    assert "redacted" in with_value
    assert "hidden" in text_of(pages[2])
    for value in values_of_secrets(console):
        assert not [page for page in pages if value in page or base64.b64encode(value.encode()).decode() in page]


def test_no_word_of_an_address_becomes_an_option(console: ConsoleClient) -> None:
    """`--show-secrets` in place of a name would print the values of Secrets."""
    for target in (
        "/prod/objects?kind=--show-secrets&ns=staging&as=yaml",
        "/prod/object/secrets/staging/--show-secrets?as=yaml",
        "/prod/objects?q=--show-secrets&kind=secrets&as=json",
        "/prod/keys?prefix=--help&as=json",
    ):
        body = console.get(target).body
        assert not [value for value in values_of_secrets(console) if base64.b64encode(value.encode()).decode() in body]
        assert "Usage:" not in body


def test_a_missing_page_offers_a_next_step(console: ConsoleClient) -> None:
    for target, said in (
        ("/nobody", "Page not found"),
        ("/prod/objects?kind=nonsense", "does not exist in the source"),
        ("/prod/object/pods/staging/nobody", "does not exist"),
        ("/prod/objects?at=2001-01-01", "no backup"),
        ("/prod/objects?rev=x", "is not a revision"),
        ("/prod/key", "does not specify a key in"),
    ):
        answer = console.get(target)
        assert answer.status in (400, 404), target
        assert said in text_of(answer.body), target


def test_the_page_of_an_error_has_the_frame_of_the_others(console: ConsoleClient) -> None:
    for target in (
        "/prod/object/pods/staging/nobody",
        "/prod/objects?at=2001-01-01",
        "/prod/objects?rev=x",
        "/prod/keys?as=x",
    ):
        body = console.get(target).body
        assert 'role="search"' in body, target
        assert "Other time" in text_of(body), target
        assert {"/prod", "/prod/objects", "/prod/size"} <= links_in(body), target
    earlier = next(each for each in links_in(console.get("/prod/size?as=x").body) if each.startswith("/prod/size?at="))
    moment = earlier.partition("?")[2]
    assert f"/prod/objects?{moment}" in links_in(console.get(f"/prod/object/pods/staging/nobody?{moment}").body)


def test_objects_that_lived_between_two_moments_are_listed(tmp_path: Path) -> None:
    """Neither state has them, so a comparison of both says nothing about them."""

    def written(kind: str, name: str, manager: str) -> bytes:
        fields = [{"manager": manager, "operation": "Update", "time": "2026-12-21T11:00:00Z", "fieldsType": "FieldsV1"}]
        metadata = {"name": name, "namespace": "shop", "managedFields": fields}
        return json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": {"by": manager}}).encode()

    cluster = Cluster()
    cluster.put(b"/registry/configmaps/shop/limits", written("ConfigMap", "limits", "alice"))
    first = cluster.revision
    cluster.put(b"/registry/configmaps/shop/brief", written("ConfigMap", "brief", "alice"))
    cluster.put(b"/registry/configmaps/shop/limits", written("ConfigMap", "limits", "bob"))
    cluster.delete(b"/registry/configmaps/shop/brief")
    with served(site_of(cluster.file(tmp_path / "backup.db"), tmp_path / "state")) as console:
        said = text_of(console.get(f"/backup.db/changes?from={first}&to={cluster.revision}").body)
    assert "1 object has changed, and none deleted" in said
    assert "limits ConfigMap, shop 21 Dec 11:00 by bob" in said
    assert "Created and deleted within this period brief ConfigMap, shop" in said


def test_versions_are_readable_although_etcd_was_compacted(tmp_path: Path) -> None:
    """API servers compact every five minutes, so most revisions of a version are gone when the backup is made."""

    def limits(value: int) -> bytes:
        metadata = {"name": "limits", "namespace": "shop"}
        return json.dumps(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": f"{value}"}}
        ).encode()

    (tmp_path / "near").mkdir()
    repo, cluster = SampleRepository(LocalStore(tmp_path / "near"), plaintext=True, spill=tmp_path), Cluster()
    for value in range(6):
        cluster.put(b"/registry/configmaps/shop/limits", limits(value))
        cluster.put(b"/registry/configmaps/shop/other", b"{}")
        if value % 2:
            cluster.compact(cluster.revision - 1)
            repo.back_up(cluster)
            repo.now += timedelta(hours=6)
    cluster.delete(b"/registry/configmaps/shop/limits")
    cluster.compact(cluster.revision)
    repo.back_up(cluster)
    with served(
        site_of(tmp_path / "near", tmp_path / "state"), {"BACKSTAY_STATE_DIR": str(tmp_path / "state")}
    ) as console:
        (name,) = console.console._site.datasets
        body = console.get(f"/{name}/object/configmaps/shop/limits").body
        links = {html.unescape(each) for each in re.findall(r'href="([^"]+)">(?:Show|What changed)', body)}
        assert len(links) > 3
        for each in links:
            assert console.get(each).status == 200, each
        download = next(html.unescape(each) for each in re.findall(r'href="([^"]+)">Download YAML', body))
        assert "a: '5'" in console.get(download).body.replace('"', "'")


def test_a_restore_command_names_the_kubeconfig_unless_every_terminal_finds_it(tmp_path: Path) -> None:
    home, kubeadm = {"HOME": str(tmp_path)}, tmp_path / "etc/kubernetes/admin.conf"
    assert kubeconfig_to_name(home, tmp_path) is None
    kubeadm.parent.mkdir(parents=True)
    kubeadm.touch()
    assert kubeconfig_to_name(home, tmp_path) == kubeadm
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").touch()
    assert kubeconfig_to_name(home, tmp_path) is None
    assert kubeconfig_to_name({**home, "KUBECONFIG": str(kubeadm)}, tmp_path) == kubeadm
