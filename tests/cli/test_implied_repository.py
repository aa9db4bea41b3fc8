"""What backstay.toml says need not be typed: the repository, the place of an id, and the settings of the cluster."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest

from backstay.cli.advice_context import READING_ONE_COPY, without_repository
from backstay.cli.app import build_root, run
from backstay.cli.grammar import CompletedArgument
from backstay.testing import Etcd
from tests.docs.shop_scenes import shop

pytestmark = pytest.mark.slow

CONFIGURATION = """
state_dir = "{root}/state"

[repositories.near]
location = "{root}/disk"
identity = "{root}/near.key"

[repositories.far]
location = "{root}/nas"
identity = "{root}/far.key"

[clusters.shop]
endpoints = ["{endpoint}"]
tier = "production"
repositories = ["near", "far"]
companions = ["/pki"]
"""
OTHER_CLUSTER = '[clusters.billing]\nendpoints = ["http://127.0.0.1:1"]\ntier = "production"\nrepositories = ["far"]\n'


class Host:
    """`near` has two backups of a Kubernetes cluster, and `far` has the first of them under an id of its own."""

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.root, self._capsys = root, capsys
        self.out = self.err = ""
        self.config = root / "backstay.toml"
        self.config.write_text(CONFIGURATION.format(root=root, endpoint=etcd.endpoint))
        (root / "pki").mkdir()
        (root / "pki/token").write_text("secret")
        for name, place in (("near", "disk"), ("far", "nas")):
            (root / place).mkdir()
            self.json("init", name, "--new-identity", f"{name}.key", "--recovery-kit", f"{name}.kit")
        cluster = shop()
        cluster.file(root / "old.db")
        cluster.delete(b"/registry/services/specs/shop/web")
        cluster.file(root / "new.db")
        self.old, self.new, self.far = (
            self.json("backup", name, "--from", file)["id"]
            for name, file in (("near", "old.db"), ("near", "new.db"), ("far", "old.db"))
        )

    def run(self, *words: str) -> int:
        status = run(
            words, {"HOME": str(self.root), "TMPDIR": str(self.root), "BACKSTAY_HOST_ROOT": str(self.root), "PATH": ""}
        )
        self.out, self.err = self._capsys.readouterr()
        return status

    def json(self, *words: str) -> Any:
        assert self.run(*words, "-o", "json") == 0, self.err
        return json.loads(self.out)


@pytest.fixture
def lineages() -> tuple[str, ...]:
    """The ids of the lineages in `near` and `far`. They are random, unless a test parametrizes this name."""
    return ()


@pytest.fixture
def host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], lineages: tuple[str, ...]
) -> Iterator[Host]:
    monkeypatch.chdir(tmp_path)
    if lineages:
        unused = iter(lineages)
        monkeypatch.setattr("backstay.backups.create.lineage_choice.lineage_id", lambda *_: next(unused))
    with Etcd(in_process=True) as etcd:
        yield Host(tmp_path, etcd, capsys)


WITH_SOURCE = (
    "keys @", "kube top @", "kube counts @", "kube tree @", "kube get @ pods -A", "kube get @ pod/web-1 -n shop",
    "kube get @ po,svc -A", "kube history @ pod web-1 -n shop", "kube search @ pods web", "kube dump @ pods",
    "kube export @ -n shop -o -", "kube trace @ pod web-1 -n shop", "kube lost --from=@ --to old.db",
)  # fmt: skip


def test_a_source_that_is_left_out_is_the_copy_with_the_newest_data(host: Host) -> None:
    for line in WITH_SOURCE:
        usual = host.run(*line.replace("@", "near").split()), host.out
        assert usual[1], line
        assert (host.run(*line.replace("--from=@", "").replace("@", "").split()), host.out) == usual, line
        assert "named no source" not in host.err, line


def test_a_file_with_the_name_of_the_repository_is_not_read_in_its_place(host: Host) -> None:
    Path("old.db").rename("near")
    for line in ("keys", "drill", "kube lost --to new.db"):
        assert host.run(*line.split()) == 2, line
        assert "both a repository name and a path in the current directory" in host.err
    assert host.run("keys", "latest") == 0, host.err


def test_a_restore_and_a_drill_need_no_repository(host: Host) -> None:
    assert host.json("restore", "--to", "a.db")["point"]["id"] == host.new
    assert host.json("restore", "latest~1", "--to", "b.db")["point"]["id"] == host.old
    assert host.run("recipient", "test", "-i", "near.key") == 0, host.err
    assert host.run("drill", "-o", "json") in (0, 3), host.err
    assert host.json("show")["verified"]["level"] in ("rebuilt", "drilled")


def test_an_id_is_an_argument_and_finds_its_repository(host: Host) -> None:
    short = f"{host.far[:6]}-1"
    for words, meant in (
        ([host.old], host.old), (["near", host.old], host.old), ([host.far], host.far), (["--at", host.far], host.far),
        ([short], host.far), (["latest"], host.new),
    ):  # fmt: skip
        assert host.json("show", *words)["id"] == meant
    assert host.json("restore", host.far, "--to", "a.db")["point"]["id"] == host.far
    assert host.run("verify", host.far) == 0, host.err
    assert host.run("kube", "get", host.far, "svc/web", "-n", "shop") == 0, host.err
    assert host.run("kube", "get", "svc/web", "-n", "shop", "--at", host.far) == 0, host.err
    assert host.run("kube", "diff", host.old, host.new, "--exit-code") == 1
    assert host.run("kube", "diff", host.old, host.far, "--exit-code") == 0


def test_an_id_that_is_nowhere_names_the_repository_that_could_not_be_read(host: Host) -> None:
    (host.root / "nas").rename(host.root / "unmounted")
    assert host.json("show", host.old)["id"] == host.old
    assert host.run("show", host.far, "--config", "backstay.toml") != 0
    assert "`backstay list near --config backstay.toml`" in host.err
    assert "far could not be read" in host.err


@pytest.mark.parametrize("lineages", [("5d1c9f3a77e2b014", "cf999661f967bdaf")], ids=["letters"])
def test_a_short_id_of_several_backups_is_refused_unless_it_is_their_lineage(host: Host) -> None:
    lineage = host.old.partition("-")[0]
    short = lineage[:8]
    for line in (f"restore near --at {short} --to a.db", f"restore {short} --to a.db", f"keys near@{short}"):
        assert host.run(*line.split()) != 0
        assert "matches 2 backups" in host.err
    assert not Path("a.db").exists()
    assert host.json("show", "near", "--at", lineage)["id"] == host.new


@pytest.mark.parametrize("lineages", [("5310973877120014", "0299966109671234")], ids=["digits"])
def test_a_lineage_whose_id_has_no_letter_is_not_taken_for_a_revision(host: Host, lineages: tuple[str, ...]) -> None:
    assert [host.new, host.far] == [f"{lineages[0]}-2", f"{lineages[1]}-1"]
    for others in ("", OTHER_CLUSTER):
        host.config.write_text(host.config.read_text() + others)
        for lineage, place, meant in zip(lineages, ("near", "far"), (host.new, host.far), strict=True):
            for words in ([lineage], ["--at", lineage], [place, "--at", lineage]):
                assert host.json("show", *words)["id"] == meant
            assert host.json("restore", lineage, "--to", f"{place}{len(others)}.db")["point"]["id"] == meant
            assert host.run("verify", lineage) == 0, host.err
            for words in ([lineage], ["--at", lineage], [f"{place}@{lineage}"]):
                assert host.json("keys", *words) == host.json("keys", meant)
                assert host.json("kube", "counts", *words) == host.json("kube", "counts", meant)
        assert host.run("show", "--at", "1700000000000000") != 0
        assert "no backup contains revision 1700000000000000" in host.err


def test_two_backups_are_not_taken_for_one(host: Host) -> None:
    assert host.run("restore", host.old, "--at", host.new, "--to", "a.db") == 2
    assert "two backups were specified" in host.err


def test_a_misspelled_repository_is_not_taken_for_the_next_argument(host: Host) -> None:
    for line in ("kube get naer secrets", "keys naer", "kube search naer web"):
        assert host.run(*line.split()) != 0
        assert "did you mean `near`?" in host.err


def test_the_first_repository_is_no_default_if_a_cluster_does_not_use_it(host: Host) -> None:
    host.config.write_text(host.config.read_text() + OTHER_CLUSTER)
    assert host.run("restore", "--to", "b.db") == 2
    assert "near, far" in host.err
    assert host.json("restore", "--to", "b.db", "--cluster", "shop")["point"]["id"] == host.new
    assert host.run("keys", "latest", "--cluster", "shop") == 0, host.err
    assert [each["id"] for each in host.json("list")] == [host.old, host.new], "as in released versions"
    assert host.json("show", "--at", "latest")["id"] == host.new


def test_without_a_configuration_the_repository_is_missing(host: Host) -> None:
    host.config.unlink()
    for line, missing in (("restore --to a.db", "'REPO'"), ("kube top", "'SOURCE'"), ("kube lost", "'--from'")):
        assert host.run(*line.split()) == 2
        assert missing in host.err
    assert host.run("kube", "get", "pods", "web", "-n", "shop", "--password", "secret") != 0
    assert "`backstay kube get live pods web -n=shop` to read from the running etcd" in host.err


def test_a_backup_by_hand_stores_the_configured_files_of_its_own_cluster(host: Host) -> None:
    assert host.run("restore", host.new, "--companions", "none") != 0, "a file may come from another cluster"
    host.run("backup", "near")  # the running etcd has other keys than the files, which is a break
    assert host.run("restore", "--companions", "back") == 0, host.err
    assert [path.read_text() for path in Path("back").rglob("token")] == ["secret"]


def test_the_repository_of_another_cluster_does_not_get_the_configured_files(host: Host) -> None:
    host.config.write_text(host.config.read_text().replace('["near", "far"]', '["near"]') + OTHER_CLUSTER)
    host.run("backup", "far", "--cluster", "shop")
    assert "not one of the cluster's `repositories`" in host.err
    assert len(host.json("list", "far")) == 2
    assert host.run("restore", "far", "--companions", "back") != 0
    assert not list(Path("back").rglob("token"))


def test_imported_files_belong_to_the_configured_cluster(host: Host) -> None:
    host.json("import", "new.db", "far")
    assert {each["cluster"] for each in host.json("list", "far")} == {"shop"}


def test_an_import_goes_on_under_the_name_that_an_earlier_release_gave_it(host: Host) -> None:
    host.json("import", "new.db", "far", "--cluster", "etcd")
    before = host.json("list", "far")
    host.json("import", "new.db", "far")
    assert host.json("list", "far") == before


@pytest.mark.parametrize(
    ("command", "arguments", "printed"),
    [
        ("kube restore", " near -n shop", " -n shop"),
        ("kube restore", " near configmap/app -n shop", " configmap/app -n shop"),
        ("kube lost", " --from near", ""),
        ("restore", " near --at 5d1c-7 --to a.db", " --at 5d1c-7 --to a.db"),
        ("verify", " near", ""),
        ("kube restore", " far -n shop", None),
        ("kube restore", " near@5d1c-7 -n shop", None),
        ("kube restore", " near widgets.example.com/a", None),
        ("keys", " near /registry", None),
        ("list", " near", None),
        ("repair", " near", None),
    ],
)
def test_a_printed_command_loses_its_repository_only_if_that_changes_nothing(
    tmp_path: Path, command: str, arguments: str, printed: str | None
) -> None:
    file = tmp_path / "backstay.toml"
    file.write_text(CONFIGURATION.format(root=tmp_path, endpoint="http://127.0.0.1:1"))
    assert without_repository({}, str(file), command, arguments) == (arguments if printed is None else printed)
    file.write_text(file.read_text() + OTHER_CLUSTER)
    assert without_repository({}, str(file), command, arguments) == arguments


def test_each_command_that_is_printed_without_its_repository_finds_it() -> None:
    for command in READING_ONE_COPY - {"kube lost"}:
        found = build_root()
        for word in command.split():
            found = found.get_command(click.Context(found), word)
        assert any(isinstance(parameter, CompletedArgument) for parameter in found.params), command


def test_a_result_names_the_copy_that_was_chosen_and_verify_names_the_others(host: Host) -> None:
    assert host.run("verify") == 0
    assert "UTC in repository near: all data" in host.out
    assert "Repository far was not checked. To verify it, run `backstay verify far`." in host.out
    assert host.json("verify", host.far)["not_read"] == ["near"]
    assert host.json("verify", "far")["not_read"] == []
    assert host.run("restore", "--to", "a.db") == 0
    assert "UTC in near to a.db" in host.out
    host.run("drill", host.far)
    assert "UTC in far" in host.out
