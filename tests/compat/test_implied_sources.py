"""With a backstay.toml, the `kube` commands need no source, also for a custom type and on a host that cannot reach etcd."""

import json
import re
import shlex

import pytest

from tests.support.backups import two_copy_story
from tests.support.backups.two_copy_story import Story
from tests.support.kubernetes import small_cluster
from tests.support.kubernetes.small_cluster import made

etcd = small_cluster.etcd
server = small_cluster.server
story = two_copy_story.story


def test_diff_compares_the_latest_backup_with_the_running_etcd(story: Story) -> None:
    def changed(*words: str) -> set[str]:
        return set(re.findall(r"shop/(\w+)", story.hosts.must("kube", "diff", *words)))

    story.set_up()
    story.write("archived", "noon")
    story.tick()
    noon = f"{story.hosts.now():%Y-%m-%dT%H:%M:%SZ}"
    story.hosts.wait(minutes=1)
    story.write("unsaved", "evening")
    assert changed() == changed("configmaps", "-n", "shop") == {"archived", "unsaved"}
    assert changed("--at", noon) == changed("--at-a", noon) == changed("cm/unsaved", "-n", "shop") == {"unsaved"}
    assert "two sources" in story.hosts.type("kube", "diff", "near").err
    with story.without("near"):
        said = story.hosts.type("kube", "diff")
    assert said.status == 3 and "shop/archived" in said.out


def test_lost_finds_the_configured_etcd_for_the_path_of_a_configured_repository(story: Story) -> None:
    story.set_up()
    story.write("unsaved", "evening")
    assert "shop/unsaved" in story.hosts.must("kube", "lost", "--from", story.hosts.root / "near", "--to", "live")


def test_a_custom_type_is_not_taken_for_a_file(story: Story) -> None:
    names = {"plural": "widgets", "singular": "widget", "kind": "Widget"}
    spec = {
        "group": "example.com",
        "names": names,
        "scope": "Namespaced",
        "versions": [{"name": "v1", "storage": True}],
    }
    story.cluster.put(made("CustomResourceDefinition", "widgets.example.com", "apiextensions.k8s.io/v1", spec=spec))
    widget = json.dumps(made("Widget", "blue", "example.com/v1"))
    story.cluster.client.kv.put(b"/registry/example.com/widgets/shop/blue", widget.encode())
    story.set_up()
    for words in (
        "get widget/blue",
        "get widgets",
        "get widgets.example.com blue",
        "history widget/blue",
        "dump widgets",
    ):
        scope = ["-n", "shop"] * ("dump" not in words)
        assert story.hosts.must("kube", *words.split(), *scope)
    story.hosts.must("kube", "diff", "widget/blue", "-n", "shop")
    for words, hint in (
        ("naer widgets", "did you mean `near`?"),
        ("monday.db widgets", "does not exist"),
        ("files/monday.db widgets", "does not exist"),
        ("elsewhere pods", "does not exist"),
        ("gadget/blue", "there is no file or repository with that name"),
    ):
        said = story.hosts.type("kube", "get", *words.split())
        assert said.status not in (0, 3) and hint in said.err, said


@pytest.mark.extended
def test_the_command_that_status_prints_works_without_the_certificates_of_etcd(story: Story) -> None:
    hosts = story.hosts
    story.set_up()
    story.cluster.delete("shop")
    story.tick()
    missing = f'cacert = "{hosts.root}/no-ca.crt"'
    hosts.config.write_text(hosts.config.read_text().replace('endpoints = ["http:', f'{missing}\nendpoints = ["https:'))
    (printed, *_) = re.findall(r"backstay (kube lost[^`\n]*)", hosts.type("status", host="laptop").out)
    for line in (printed, "kube lost"):
        said = hosts.type(*shlex.split(line), *story.keys, host="laptop")
        assert (
            said.status == 3
            and "shop" in said.out
            and "the comparison uses the most recently backed-up data" in said.err
        ), said
        assert "kube restore" in said.out and "--missing-in" not in said.out
    assert hosts.type("kube", "lost", "--to", "live", *story.keys, host="laptop").status not in (0, 3)
