"""The record of a deletion has its last saved state, in the archive or in an extra backup, and every command names that state."""

import html
import json
import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest

from backstay.backups.deletions.scanner import DeletionWatch
from backstay.etcd import Client, ConnectionOptions
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts
from tests.support.console.console_pages import follow
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.hosts.kubelet import ControlPlane
from tests.support.kubernetes import small_cluster
from tests.support.kubernetes.namespace_lives import Namespaces
from tests.support.kubernetes.small_api_server import SmallApiServer
from tests.support.kubernetes.small_cluster import made

etcd = small_cluster.etcd
server = small_cluster.server

THREE = ("cp1", "cp2", "cp3")
TODAY = "secrets/production/today"
DEFINITIONS = "apiextensions.k8s.io/customresourcedefinitions"
both_set_ups = pytest.mark.parametrize("options", [(), ("--no-archive",)], ids=["archive", "extra backups"])


@pytest.fixture
def hosts(server: SmallApiServer, tmp_path: Path) -> Iterator[TimerHosts]:
    with timer_hosts(tmp_path / "hosts") as running:
        running.variables["KUBECONFIG"] = str(server.kubeconfig)
        yield running


@pytest.fixture
def cluster(etcd: EtcdProcess, hosts: TimerHosts) -> Iterator[Namespaces]:
    """Most of it is in `large`."""
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        namespaces = Namespaces(client, hosts.now)
        namespaces.create("production", 4, days_ago=30)
        namespaces.create("large", 40, days_ago=30)
        namespaces.compact()
        yield namespaces


def set_up(hosts: TimerHosts, cluster: Namespaces, *options: str, names: Sequence[str] = ("cp1",)) -> None:
    hosts.set_up(["--endpoints", str(cluster.client.options.endpoints[0]), *options], names)
    cluster.put(made("Secret", "today", namespace="production"))
    for name in reversed(names):
        hosts.timer(name)
    hosts.wait(minutes=2)


def forget(cluster: Namespaces) -> None:
    """Compact all that the last run has seen."""
    cluster.client.kv.compact(cluster.client.maintenance.status().header.revision, physical=True)


def plan_recovery(hosts: TimerHosts, etcd: EtcdProcess, host: str = "node") -> str:
    """What `recover` says on a machine with the address of `etcd`, and without its data."""
    root = hosts.root / "node"
    plane = ControlPlane(root, peers.newest())
    manifest = root / "etc/kubernetes/manifests/etcd.yaml"
    manifest.write_text(manifest.read_text().replace(plane.peer_url, etcd.peer_url))
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(hosts.variables, "BACKSTAY_HOST_ROOT", str(root))
        said = hosts.type("recover", "--from", "near", "-i", hosts.key, "--plan", "-v", host=host)
    return said.out + said.err


@pytest.mark.extended
def test_the_archive_has_the_last_state_and_three_hosts_know_that_without_a_backup(
    hosts: TimerHosts, cluster: Namespaces, etcd: EtcdProcess
) -> None:
    set_up(hosts, cluster, names=THREE)
    cluster.delete("production")
    for name in THREE:
        hosts.timer(name)
    forget(cluster)
    hosts.wait(minutes=2)
    assert not any("extra_backup" in hosts.timer(name) for name in THREE)
    (state,) = {hosts.listed(name)[0]["at"] for name in THREE}
    assert "today" in hosts.must("kube", "get", "secrets", "-n", "production", "--at", state, host="cp3")
    assert state in plan_recovery(hosts, etcd, "cp1")
    hosts.must("check", "near")
    (notice,) = hosts.alerts
    assert "can be restored until" in notice["text"] and not hosts.backups(extra=True)
    hosts.paste(notice["text"], host="cp3")
    assert cluster.has(TODAY) and not hosts.listed()


@pytest.mark.extended
def test_another_host_saves_the_state_if_the_one_with_the_archive_is_silent(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster, names=THREE[:2])
    cluster.delete("production")
    assert "extra_backup" not in hosts.timer() and not hosts.alerts
    hosts.wait(minutes=2)
    assert "extra_backup" in hosts.timer()
    forget(cluster)
    hosts.paste(hosts.alerts[0]["text"], "-i", hosts.key)
    assert cluster.has(TODAY)


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("gap", ["compaction", "lost batch"])
def test_after_a_gap_an_extra_backup_saves_the_state(hosts: TimerHosts, cluster: Namespaces, gap: str) -> None:
    set_up(hosts, cluster)
    if gap == "compaction":
        cluster.compact()
    else:
        for number in range(4):  # until the spool cannot send it again
            cluster.create(f"team-{number}")
            hosts.timer()
        min(hosts.root.glob("near/**/log/0*/*/*/*")).unlink()
    cluster.delete("production")
    hosts.timer()
    hosts.wait(minutes=2)
    hosts.timer()
    (extra,) = hosts.backups(extra=True)
    assert hosts.listed()[0]["at"].startswith(f"{extra['id']}@")


@pytest.mark.extended
@both_set_ups
@pytest.mark.parametrize("with_namespace", [True, False])
def test_after_a_mass_deletion_all_name_the_last_state_and_the_hold_keeps_it(
    hosts: TimerHosts, cluster: Namespaces, etcd: EtcdProcess, options: Sequence[str], *, with_namespace: bool
) -> None:
    set_up(hosts, cluster, *options)
    cluster.put(made("ConfigMap", "today", namespace="large"))
    if with_namespace:
        cluster.delete("large")
    else:
        cluster.remove("configmaps/large/")
    hosts.timer(status=3)
    forget(cluster)
    (alert,) = hosts.alerts
    (state,) = re.findall(r"kube lost [^`]*--at (\S+@\d+)", alert["text"])
    for _ in range(4):
        hosts.wait(days=4)
        hosts.timer(status=3)
    status = hosts.type("status").out
    assert (state in status) != with_namespace and "DELETED" not in status
    assert state.partition("@")[0] in json.loads(hosts.must("hold", "list", "-o", "json"))[0]["points"]
    with hosts.console() as console:
        assert f"from={state}" in unquote(console.get("/etcd").body)

    assert re.search(rf"--at \S+@{state.partition('@')[2]}\b", plan_recovery(hosts, etcd))
    hosts.type(*shlex.split(re.findall("kube restore .*", status)[0]), "--yes", "-i", hosts.key)
    assert cluster.has("configmaps/large/today")


def test_recover_does_not_undo_the_day_for_a_key_that_was_deleted_in_the_morning(
    hosts: TimerHosts, etcd: EtcdProcess
) -> None:
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        client.kv.delete_range(b"/", range_end=b"0")
        for number in range(20):
            client.kv.put(b"/app/%d" % number, b"night")
        client.kv.compact(client.maintenance.status().header.revision, physical=True)
        hosts.set_up(["--endpoints", etcd.endpoint])
        client.kv.delete_range(b"/app/0")
        for value in (b"morning", b"noon", b"evening"):
            last = client.kv.put(b"/app/1", value).header.revision
            hosts.wait(hours=1)
            hosts.timer()
        client.kv.delete_range(b"/", range_end=b"0")
        client.kv.put(b"/registry/leases/kube-system/scheduler", b"renewed")
        hosts.wait(minutes=2)
        hosts.timer()
    assert f"at revision {last}, before many keys were deleted" in " ".join(plan_recovery(hosts, etcd).split())


def test_the_definitions_of_one_accident_get_one_notice_and_one_command(hosts: TimerHosts, cluster: Namespaces) -> None:
    plurals = ("cars", "boats", "planes")
    for plural in plurals:
        cluster.put(made("CustomResourceDefinition", f"{plural}.example.com", "apiextensions.k8s.io/v1"))
        cluster.client.kv.put(f"/registry/example.com/{plural}/production/red".encode(), b"{}")
    set_up(hosts, cluster)
    for plural in plurals:
        cluster.mark(f"{DEFINITIONS}/{plural}.example.com")
    hosts.timer()
    hosts.timer()
    (notice,) = hosts.alerts
    assert "crd/cars.example.com crd/boats.example.com crd/planes.example.com" in notice["text"]
    assert hosts.must("status").count("DELETED") == 1 and len(hosts.listed()) == 3


def test_a_namespace_that_was_created_again_with_all_objects_is_told_but_not_listed(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster)
    cluster.delete("production")
    cluster.create("production", 4)
    cluster.put(made("Secret", "today", namespace="production"))
    hosts.timer()
    (notice,) = hosts.alerts
    assert "its objects are new and may be missing data" in notice["text"] and not hosts.listed()


@pytest.mark.extended(after=1)
@both_set_ups
def test_an_idle_run_asks_for_no_range_of_values(
    hosts: TimerHosts, cluster: Namespaces, options: Sequence[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """etcd reads the values of a range also for `keys_only`."""
    set_up(hosts, cluster, *options)
    cluster.delete("production")
    cluster.create("production", 1)
    hosts.timer()
    asked = []
    service = type(cluster.client.kv)
    read = service.range

    def noting(kv: Any, key: bytes, **arguments: Any) -> Any:
        asked.append((key, arguments))
        return read(kv, key, **arguments)

    monkeypatch.setattr(service, "range", noting)
    monkeypatch.delattr(service, "range_pages")
    for number in range(1, 4):
        forget(cluster)
        cluster.put(made("ConfigMap", f"c{number}", namespace="production"))
        hosts.timer()
    assert asked and not [key for key, how in asked if key.startswith(b"/") and not how.get("count_only")]
    assert hosts.listed()[0]["missing"] == 1


@pytest.mark.extended
def test_a_restore_with_a_raised_revision_ends_a_deletion_although_the_counts_are_equal(
    hosts: TimerHosts, cluster: Namespaces, etcd: EtcdProcess
) -> None:
    set_up(hosts, cluster, "--no-archive")
    hosts.must("snapshot", "save", "old.db", "--endpoints", etcd.endpoint)
    cluster.delete("production")
    cluster.create("other")
    hosts.timer()
    etcd.stop()
    etcd.data_dir.rename(hosts.root / "replaced")
    hosts.must(
        "snapshot", "restore", "old.db", "--data-dir", etcd.data_dir, "--bump-revision", 1000, "--mark-compacted"
    )
    etcd.start()
    watch = DeletionWatch(hosts.root / "cp1", "etcd")
    watch.inventory = watch.inventory._replace(cluster_id=cluster.client.maintenance.status().header.cluster_id)
    watch.scan(cluster.client, hosts.now(), None, 0.5)
    assert [(one.name, one.is_back) for one in watch.log.deletions] == [("production", True)]


def test_status_names_only_a_state_that_is_still_there(hosts: TimerHosts, cluster: Namespaces) -> None:
    set_up(hosts, cluster, "--no-archive")
    cluster.delete("production")
    hosts.timer()
    forget(cluster)
    hosts.must("run", "--now")
    (extra,) = hosts.backups(extra=True)
    hosts.must("delete", extra["id"], "--yes")
    assert "can be restored until" not in hosts.must("status") and hosts.listed()[0]["kept_until"] is None


@pytest.mark.extended
def test_repair_takes_the_history_of_an_extra_backup_from_another_repository(
    hosts: TimerHosts, cluster: Namespaces
) -> None:
    set_up(hosts, cluster, "--no-archive", "--to", str(hosts.root / "first"))
    before = set(hosts.root.glob("first/runs/*/history/*/*/*/*"))
    cluster.delete("production")
    hosts.timer()
    forget(cluster)
    (history,) = set(hosts.root.glob("first/runs/*/history/*/*/*/*")) - before
    history.unlink()
    said = hosts.type("repair", "near", "--yes", "-i", hosts.key, "-o", "json")
    (taken,) = json.loads(said.out)["transferred"]
    (listed,) = hosts.listed()
    revision = listed["at"].partition("@")[2]
    assert "today" in hosts.must("kube", "get", "near", "secrets", "-A", "--at", f"{taken}@{revision}", "-i", hosts.key)
    assert "restore far" in listed["restore"]
    hosts.paste(hosts.must("status"), "-i", hosts.key)
    assert cluster.has(TODAY)


@pytest.mark.extended
def test_history_and_the_console_read_all_kept_days_and_name_the_period(hosts: TimerHosts, cluster: Namespaces) -> None:
    def write(name: str, colour: str) -> None:
        cluster.put(made("ConfigMap", name, namespace="production", data={"colour": colour}))

    def history(name: str, *key: object) -> tuple[list[str], str]:
        said = hosts.type("kube", "history", f"cm/{name}", "-n", "production", *key)
        return re.findall(r"(?m)^revision \d+ +(\w+)", said.out), " ".join(said.err.split())

    set_up(hosts, cluster)
    for colour in ("red", "green"):
        write("brief", colour)
    cluster.remove("configmaps/production/brief")
    for colour in ("red", "green", "blue"):
        write("app", colour)
        hosts.timer()
        forget(cluster)
        hosts.wait(days=1)
        hosts.timer()
    write("app", "black")
    events, period = history("app", "-i", hosts.key)
    assert events == ["created", *["changed"] * 3] and period.endswith("up to the running etcd")
    assert history("brief", "-i", hosts.key)[0] == ["created", "changed", "deleted"]
    assert all("other backups require --identity" in history(name)[1] for name in ("app", "brief"))

    with hosts.console(hosts.key) as console:
        page = console.get("/etcd/object/configmaps/production/app").body
        assert "up to the running etcd" in page
        links = set(re.findall(r'href="(/etcd/object/configmaps/production/app\?[^"]*rev=[^"]*)"', page))
        shown = "".join(follow(console, html.unescape(link)) for link in links)
        assert set(re.findall(r"colour: +(\w+)", shown)) >= {"red", "green", "blue", "black"}
        assert "This object no longer exists" in follow(console, "/etcd/object/configmaps/production/brief")
        assert "ConfigMap brief 1" in follow(console, "/etcd/changes")
        assert "Search all retained backups" in follow(console, "/etcd/changes?to=live")
        assert re.search(r"Deleted: \S+ ?\S*brief", follow(console, "/etcd/changes?to=live&search=1"))


@pytest.mark.extended
def test_a_search_that_skips_quiet_days_finds_both_deletions_of_an_object(
    hosts: TimerHosts, cluster: Namespaces, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("backstay.kube.history.losses._PARTS", (1, 2))
    set_up(hosts, cluster)
    last_revisions = []
    for day in range(4):
        for namespace in ("large", "large" if day % 2 else "production", "large", "large"):
            cluster.put(made("ConfigMap", "passing", namespace=namespace, data={"day": str(day)}))
            if namespace == "production":
                last_revisions.append(cluster.client.maintenance.status().header.revision)
            cluster.remove(f"configmaps/{namespace}/passing")
            hosts.wait(minutes=2)
            hosts.timer()
        cluster.put(made("ConfigMap", "clock", namespace="large", data={"day": str(day)}))
        hosts.timer()
        forget(cluster)
        hosts.wait(days=1)
        hosts.timer()

    said = hosts.type("kube", "restore", "-n", "production", "--yes", "-i", hosts.key)

    assert {int(revision) for revision in re.findall(r"--at \S+@(\d+)", said.err)} == set(last_revisions), said.err
    assert not cluster.has("configmaps/production/passing")
