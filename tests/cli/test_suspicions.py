"""Many missing keys are a suspicion, which keeps a backup and does nothing else. A recovery decides only what it has shown."""

import json
import shutil
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from backstay.formats import schema
from backstay.formats.membership import Member, encode_member
from backstay.formats.recovery_record import RecoveryRecord, encode_recoveries
from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli

pytestmark = pytest.mark.slow

WORKLOADS = ("pods", "replicasets", "jobs", "controllerrevisions", "services/endpoints", "endpointslices")


class Recovered(Cluster):
    """The data of `source` after a recovery that has seen the backups `compared`."""

    def __init__(self, source: Cluster, compared: list[str], **decided: tuple[str, ...]) -> None:
        vars(self).update(vars(source.copy()))
        record = RecoveryRecord.of(compared, member="", source_revision=source.revision, raised_to=10**6, keys=0)
        before = source.recoveries if isinstance(source, Recovered) else []
        self.recoveries = [*before, replace(record, member=f"8e9{len(before)}", **decided)]

    def entries(self) -> Iterator[tuple[bytes, bytes, bytes]]:
        return iter(sorted([*super().entries(), (schema.META, schema.RECOVERIES, encode_recoveries(self.recoveries))]))


class WithMembers(Cluster):
    """The data of `source` in a cluster of `count` voters."""

    def __init__(self, source: Cluster, count: int) -> None:
        vars(self).update(vars(source.copy()))
        self._members = [Member(id=number + 1, peer_urls=(f"http://cp{number}:2380",)) for number in range(count)]

    def entries(self) -> Iterator[tuple[bytes, bytes, bytes]]:
        return iter(sorted([*super().entries(), *((schema.MEMBERS, *encode_member(one)) for one in self._members)]))


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    return cli


def create(cluster: Cluster, folder: str, count: int) -> Cluster:
    cluster.write([(f"/registry/{folder}/{number:03}".encode(), b"x") for number in range(count)])
    return cluster


def delete(cluster: Cluster, folder: str, count: int | None = None) -> Cluster:
    cluster.delete(*[key for key in cluster.live() if key.startswith(f"/registry/{folder}/".encode())][:count])
    return cluster


def shop() -> Cluster:
    return create(create(Cluster(), "secrets/default", 5), "configmaps/shop", 95)


def back_up(cli: RepositoryCli, cluster: Cluster, place: Path | None = None) -> int:
    return cli.run("backup", place or cli.place, "--from", cluster.file(cli.directory / "source.db"))


def held(cli: RepositoryCli) -> list[str]:
    return [hold["points"][0] for hold in cli.json("hold", "list", cli.place)]


def backups(cli: RepositoryCli) -> list[str]:
    return [point["id"] for point in cli.json("list", cli.place)]


def admit(cli: RepositoryCli, name: str) -> Path:
    cli.state = cli.directory / name
    cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", name)
    return cli.state


def test_workloads_and_turnover_are_no_loss(cli: RepositoryCli) -> None:
    cluster = shop()
    for resource in WORKLOADS:
        create(cluster, f"{resource}/shop", 200)
    assert [back_up(cli, cluster), back_up(cli, cluster)] == [0, 0]
    for resource in WORKLOADS:
        assert back_up(cli, delete(cluster, resource)) == 0, resource
    assert back_up(cli, create(delete(cluster, "configmaps/shop"), "configmaps/new", 95)) == 0


def test_workloads_do_not_hide_a_deletion_and_the_warning_says_what_has_shrunk(cli: RepositoryCli) -> None:
    cluster = create(shop(), "pods/shop", 500)
    back_up(cli, cluster)
    assert back_up(cli, delete(cluster, "configmaps")) == 3
    assert "configmaps from 95 to 0" in cli.err
    assert "95 objects in namespace shop" in cli.err and "kube restore" in cli.err
    assert "recover" not in cli.err


@pytest.mark.parametrize(("last_step", "status"), [(15, 0), (30, 3)])
def test_a_host_that_was_away_counts_the_steps_of_the_others(cli: RepositoryCli, last_step: int, status: int) -> None:
    cluster, away = shop(), cli.state
    back_up(cli, cluster)
    admit(cli, "other")
    assert [back_up(cli, delete(cluster, "configmaps", count)) for count in (0, 30, 25)] == [0, 0, 0]
    cli.state = away
    assert back_up(cli, delete(cluster, "configmaps", last_step)) == status


@pytest.mark.parametrize(("last_step", "status"), [(15, 0), (30, 3)])
def test_a_repository_that_was_away_counts_the_steps_of_the_other(
    cli: RepositoryCli, last_step: int, status: int
) -> None:
    cluster, far = shop(), cli.directory / "far"
    far.mkdir()
    cli.json("init", far, "--new-identity", cli.directory / "far.key", "--recovery-kit", cli.directory / "far.txt")
    back_up(cli, cluster, far)
    assert [back_up(cli, delete(cluster, "configmaps", count)) for count in (0, 30, 25)] == [0, 0, 0]
    assert back_up(cli, delete(cluster, "configmaps", last_step), far) == status


@pytest.mark.parametrize(("members", "grown", "status"), [(3, 0, 0), (1, 0, 3), (3, 200, 3)])
def test_a_reverted_host_leaves_the_verdict_to_one_with_a_later_backup_only_beside_a_sound_majority(
    cli: RepositoryCli, members: int, grown: int, status: int
) -> None:
    cluster, own = WithMembers(shop(), members), cli.state
    back_up(cli, cluster)
    (memory,) = own.glob("history/*/*/0*")
    remembered = memory.read_bytes()
    back_up(cli, cluster)
    admit(cli, "other")
    ahead = create(WithMembers(cluster, members), "secrets/new", grown) if grown else cluster
    assert [back_up(cli, ahead), back_up(cli, ahead)] == [0, 0]
    for later in own.glob("history/*/*/0*"):
        later.unlink()
    memory.write_bytes(remembered)
    cli.state = own
    assert (back_up(cli, cluster), bool(held(cli)), cli.run("status", cli.place)) == (status, bool(status), status)


def test_a_hold_stays_for_a_deleted_key_that_only_another_host_has_seen(cli: RepositoryCli) -> None:
    cluster, first = shop(), cli.state
    back_up(cli, cluster)
    second = admit(cli, "second")
    back_up(cli, create(cluster, "configmaps/late", 1))
    cli.state = first
    assert back_up(cli, delete(cluster, "configmaps")) == 3
    for restored, is_complete in ((("configmaps/shop", 95), False), (("configmaps/late", 1), True)):
        create(cluster, *restored)
        for cli.state in (first, second, first):
            assert (back_up(cli, cluster), cli.run("status", cli.place)) == (0, 0)
        assert [bool(hold["until"]) for hold in cli.json("hold", "list", cli.place)] == [is_complete]


def test_a_recovery_that_discards_nothing_leaves_the_hold(cli: RepositoryCli) -> None:
    cluster = shop()
    back_up(cli, cluster)
    back_up(cli, delete(cluster, "configmaps"))
    good, last = backups(cli)
    assert back_up(cli, Recovered(cluster, [good, last], continued=(last,))) == 0
    assert held(cli) == [good]


def test_a_recovery_does_not_hide_a_deletion_since_the_last_backup(cli: RepositoryCli) -> None:
    cluster = shop()
    back_up(cli, cluster)
    assert back_up(cli, Recovered(delete(cluster, "configmaps"), backups(cli))) == 3
    assert held(cli) == backups(cli)[:1]


@pytest.mark.parametrize("is_on_spare", [False, True])
def test_a_recovery_of_the_held_backup_ends_the_hold_unless_production_may_still_run(
    cli: RepositoryCli, is_on_spare: bool
) -> None:
    back_up(cli, shop())
    back_up(cli, delete(shop(), "configmaps"))
    good, last = backups(cli)
    recovered = Recovered(shop(), [good, last], continued=(good,), given_up=(last,))
    production = socket.gethostname()
    if is_on_spare:
        admit(cli, "spare")
        back_up(cli, recovered)
        assert held(cli) == [good]
        assert [point["id"] for point in cli.json("list", cli.place) if point["stays_because"]] == [last]
        assert cli.run("revoke", cli.place, production, "--root-key", cli.kit) == 0, cli.err
    assert back_up(cli, recovered) == 0
    assert held(cli) == []
    assert not any(point["stays_because"] for point in cli.json("list", cli.place))


@pytest.mark.parametrize("begins_anew", [False, True])
def test_a_second_recovery_on_a_spare_ends_no_hold_of_production(cli: RepositoryCli, begins_anew: bool) -> None:
    back_up(cli, shop())
    back_up(cli, delete(shop(), "configmaps"))
    good, last = backups(cli)
    admit(cli, "spare")
    first = Recovered(shop(), [good, last], continued=(good,), given_up=(last,))
    back_up(cli, first)
    second = Recovered(first, backups(cli), continued=(good,), given_up=(last,))
    second.recoveries = second.recoveries[begins_anew:]
    back_up(cli, second)
    assert held(cli) == [good]
    assert last in [point["id"] for point in cli.json("list", cli.place) if point["stays_because"]]


def test_the_report_of_production_leaves_out_a_spare_but_not_a_successor(cli: RepositoryCli) -> None:
    def seen_from(state: Path) -> set[str]:
        cli.state = state
        cli.run("report", cli.place, "-o", "json")
        return {entry["host"] for entry in json.loads(cli.out)[0]["entries"]}

    production, auditor, name = cli.state, cli.directory / "auditor", socket.gethostname()
    back_up(cli, shop())
    admit(cli, "new")
    back_up(cli, Recovered(shop(), backups(cli)))
    assert (seen_from(auditor), seen_from(production)) == ({name, "new"}, {name})
    assert cli.run("revoke", cli.place, name, "--root-key", cli.kit) == 0, cli.err
    assert seen_from(production) == {name, "new"}


def test_the_steps_of_a_spare_do_not_explain_a_loss_in_production(cli: RepositoryCli) -> None:
    production = cli.state
    back_up(cli, shop())
    admit(cli, "spare")
    spare = Recovered(shop(), backups(cli))
    for _ in range(2):
        back_up(cli, delete(spare, "configmaps", 30))
    cli.state = production
    assert back_up(cli, delete(shop(), "configmaps", 70)) == 3


def test_a_host_that_keeps_no_memory_holds_the_backup_before_a_fall(cli: RepositoryCli) -> None:
    for cluster, status in ((shop(), 0), (shop(), 0), (delete(shop(), "configmaps"), 3)):
        assert back_up(cli, cluster) == status
        shutil.rmtree(cli.state / "history")
        for memory in cli.state.glob("*/point-*"):
            memory.unlink()
    assert held(cli) == backups(cli)[1:2]


def test_a_recovery_releases_no_backup_that_it_has_not_compared(cli: RepositoryCli) -> None:
    assert [back_up(cli, shop()), back_up(cli, shop())] == [0, 0]
    unseen = backups(cli)[-1]
    for memory in (*cli.state.glob("history/*/*/*"), *cli.state.glob("*/point-*")):
        memory.unlink()
    other = create(Cluster(), "secrets/new", 2)
    assert [back_up(cli, other), back_up(cli, other)] == [3, 3]
    back_up(cli, Recovered(other, backups(cli)[-1:], continued=(backups(cli)[-1],)))
    assert (cli.run("status", cli.place, "-v"), unseen in cli.out) == (3, True)


@pytest.mark.parametrize("given_by", ["option", "backstay.toml", "nobody"])
def test_snapshot_rotate_follows_max_key_loss(cli: RepositoryCli, etcd: Etcd, given_by: str) -> None:
    (files := cli.directory / "files").mkdir()
    (config := cli.directory / "backstay.toml").write_text(
        f'[repositories.near]\nlocation = "{cli.place}"\n\n[clusters.etcd]\nendpoints = ["{etcd.endpoint}"]\n'
        'tier = "production"\nrepositories = ["near"]\nmax_key_loss = "90%"\n'
    )
    option = ("--max-key-loss", "90%") if given_by == "option" else ()
    variables = {"BACKSTAY_CONFIG": str(config)} if given_by == "backstay.toml" else {}
    rotate = ("snapshot", "rotate", files, "--endpoints", etcd.endpoint, "--keep", "1d", *option)
    with etcd.client() as client:
        for number in range(10):
            client.kv.put(b"/shop/%d" % number, b"value")
        assert cli.run(*rotate, **variables) == 0, cli.err
        client.kv.delete_range(b"/shop/", range_end=b"/shop/8")
    assert cli.run(*rotate, "--quiet", **variables) == (3 if given_by == "nobody" else 0)
    assert ("8 keys were deleted" in cli.err) == (given_by == "nobody")
