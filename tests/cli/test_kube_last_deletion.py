"""Without --at, `kube lost` and `kube restore` take the last state of a repository in which the chosen objects were whole."""

import contextlib
import json
import re
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from backstay.backups.create.host_state import WriterState
from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.durable import LocalDisk
from backstay.etcd import Client, ConnectionOptions
from backstay.jobs.undelete import repository_search
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.commands.repository_cli import forget_daily_keys
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.kubernetes.small_api_server import small_api_server

pytestmark = pytest.mark.slow


class Unclear(Exception):
    """The command has asked for one of the states in `args`."""


class KeyNeeded(Exception):
    """The command has asked for a secret key. `args` has the state that it offers instead, if there is one."""


class History:
    """A cluster with its repository. The ConfigMap `old` was deleted on purpose, a day before the present.

    If the repository `is_encrypted`, commands have only the daily key of the last backup.
    """

    def __init__(
        self, directory: Path, etcd: EtcdProcess, capsys: pytest.CaptureFixture[str], *, is_encrypted: bool = False
    ) -> None:
        self._directory, self._etcd, self._capsys = directory, etcd, capsys
        (directory / "near").mkdir()
        self.cluster, self._repo = (
            Cluster(),
            SampleRepository(LocalStore(directory / "near"), plaintext=not is_encrypted, spill=directory),
        )
        self._seconds: list[tuple[int, int]] = []
        for name in ("kube-system", "shop", "other", "shop/old", "shop/a", "shop/b", "other/c"):
            self.put(name)
        self.back_up()
        self.delete("shop/old")
        self.wait(days=1)
        self.back_up()

    def put(self, name: str, **metadata: Any) -> None:
        namespace, _, own = name.rpartition("/")
        metadata |= {"name": own, "uid": name, **({"namespace": namespace} if namespace else {})}
        whole = {"apiVersion": "v1", "kind": "ConfigMap" if namespace else "Namespace", "metadata": metadata}
        self.cluster.put(key_of(name), json.dumps(whole).encode())
        self.wait(seconds=1)

    def edit(self, name: str, value: str, manager: str = "kubectl") -> None:
        entry = {"manager": manager, "operation": "Update", "time": self._repo.now.isoformat()}
        self.put(name, labels={"value": value}, managedFields=[entry], generation=self.cluster.revision)

    def value(self, name: str) -> str:
        """Of the running etcd."""
        with Client(ConnectionOptions.of([self._etcd.endpoint])) as client:
            return str(json.loads(client.kv.range(key_of(name)).items[0].value)["metadata"]["labels"]["value"])

    def days_pass(self, count: int) -> None:
        for _ in range(count):
            self.wait(days=1)
            self.put("other/c")
            self.back_up()

    def delete(self, *names: str) -> None:
        for name in names:
            self.cluster.delete(key_of(name))
            self.wait(seconds=1)

    def wait(self, **length: int) -> None:
        self._seconds.append((int(self._repo.now.timestamp()), self.cluster.revision))
        self._repo.now += timedelta(**length)

    def back_up(self, *, compacts: bool = True) -> None:
        if compacts:
            self.cluster.compact(self.cluster.revision)
        if self._repo.epoch is not None:
            (self._directory / "state").mkdir(exist_ok=True)
            forget_daily_keys(self._directory / "state")
            repository = self._repo.repository()
            state = WriterState(self._directory / "state", repository.id, LocalDisk())
            self._repo.epoch = state.epoch(repository, self._repo.now, self._repo.entropy)
        self._batches, self._seconds = BatchWriter(self._repo, self._repo.back_up(self.cluster)), []

    def reinstall(self, *, empties_etcd: bool) -> None:
        """The host loses its state, and keeps its signing key. An emptied etcd counts past the old revision."""
        self._repo.memory, revision = None, self.cluster.revision
        if empties_etcd:
            self.cluster = Cluster()
        while self.cluster.revision <= revision:
            self.put("kube-system")

    def archive(self) -> None:
        self._batches.cut(self.cluster, seconds=sorted(dict(self._seconds).items()))
        self._seconds = []

    def start(self) -> None:
        """Give the running etcd the present state."""
        with Client(ConnectionOptions.of([self._etcd.endpoint])) as client:
            client.kv.delete_range(b"/", range_end=b"0")
            for key, value in self.cluster.live().items():
                client.kv.put(key, value)

    def lost(self, *words: str) -> set[str]:
        found = self._run("lost", *words, "--from")
        return {each["name"] for each in found["changes"] if each["change"] == "deleted"}

    def restore(self, *words: str) -> set[str]:
        with small_api_server(self._etcd.endpoint, self._directory / "kubeconfig") as server:
            found = self._run("restore", "--kubeconfig", str(server.kubeconfig), "--wait", "0s", "-y", after=words)
        return {each["name"] for each in found["objects"] if each["outcome"] == "restored"}

    def _run(self, *words: str, after: tuple[str, ...] = ()) -> Any:
        environment = {"BACKSTAY_STATE_DIR": str(self._directory / "state"), "BACKSTAY_ENDPOINTS": self._etcd.endpoint}
        status = run(["kube", *words, str(self._directory / "near"), *after, "-o", "json"], environment)
        out, self.said = self._capsys.readouterr()
        if "source-unclear" in self.said:
            raise Unclear(*re.findall(r"\(--at (\S+)\)", self.said))
        if "key-unavailable" in self.said:
            raise KeyNeeded(*re.findall(r"`--at (\S+)`", self.said))
        assert status in (0, 3), self.said
        return json.loads(out)


def key_of(name: str) -> bytes:
    return f"/registry/{'configmaps' if '/' in name else 'namespaces'}/{name}".encode()


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("etcd") / "data") as running:
        yield running


@pytest.fixture
def history(tmp_path: Path, etcd: EtcdProcess, capsys: pytest.CaptureFixture[str]) -> History:
    return History(tmp_path, etcd, capsys)


@pytest.fixture
def keyless(tmp_path: Path, etcd: EtcdProcess, capsys: pytest.CaptureFixture[str]) -> History:
    return History(tmp_path, etcd, capsys, is_encrypted=True)


@pytest.mark.extended
@pytest.mark.parametrize("kept_in", ["archive and backup", "backup", "nothing", "history", "archive"])
def test_a_deleted_namespace_comes_back_whole_and_a_second_run_takes_the_same_state(
    kept_in: str, history: History
) -> None:
    history.put("shop/new")
    history.put("shop", deletionTimestamp="2026-12-24T18:30:00Z")
    history.delete("shop/a")
    history.wait(minutes=10)
    if kept_in == "backup":
        history.back_up()  # of the namespace while it is Terminating
    history.delete("shop/b", "shop/new", "shop")
    if kept_in.startswith("archive"):
        history.archive()
    if kept_in not in ("nothing", "archive"):
        history.back_up(compacts=kept_in != "history")
    history.start()
    whole = {"shop", "a", "b"} | (set() if kept_in in ("nothing", "backup") else {"new"})
    assert history.lost() == history.lost("-n", "shop") == whole
    assert re.search(r"(just|saved state) before namespace shop was deleted", history.said)
    assert ("may be missing" in history.said) is (kept_in in ("backup", "nothing"))
    assert history.lost("configmaps") == whole - {"shop"}
    assert history.restore("cm/b") == {"shop", "b"}
    assert history.restore("-n", "shop") == whole - {"shop", "b"}
    assert history.restore("-n", "shop") == set()


def test_the_last_accident_among_the_chosen_objects_counts_and_at_changes_nothing(history: History) -> None:
    history.delete("shop/a", "shop/b")
    history.wait(minutes=10)
    history.delete("other/c")
    history.archive()
    history.start()
    assert history.lost() == {"c"}
    assert history.lost("-n", "shop") == {"a", "b"}
    assert history.lost("--at", "latest") == {"a", "b", "c"}
    assert "was deleted" not in history.said
    assert history.restore("configmap", "old", "c") == {"old", "c"}


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("kept_in", ["nothing", "backup", "history", "archive"])
def test_an_overwritten_object_gets_its_state_before_the_last_edit_by_a_person(kept_in: str, history: History) -> None:
    history.edit("shop/a", "ancient")
    history.days_pass(1)
    history.edit("shop/a", "good")
    history.days_pass(1 if kept_in in ("nothing", "backup") else 0)
    history.edit("shop/a", "bad")
    if kept_in == "archive":
        history.archive()
    elif kept_in != "nothing":
        history.back_up(compacts=kept_in == "backup")
        history.days_pass(3)
        history.edit("shop/a", "adjusted", "kube-controller-manager")
    history.start()
    at: tuple[str, ...] = ()
    if kept_in in ("backup", "history"):  # the controller's later change counts too, so the command asks
        with pytest.raises(Unclear) as question:
            history.restore("-n", "shop", "--overwrite", "cm/a")
        at = ("--at", question.value.args[1])
    assert history.restore("-n", "shop", "--overwrite", "cm/a", *at) == {"a"}
    assert history.value("shop/a") == "good"
    with contextlib.suppress(Unclear):
        history.restore("-n", "shop", "--overwrite", "cm/a")
    assert history.value("shop/a") == "good", "a second run neither undoes the first one, nor goes further back"


@pytest.mark.parametrize("kept_in", ["nothing", "history", "archive"])
def test_another_edited_object_is_named_and_not_overwritten(kept_in: str, history: History) -> None:
    history.edit("shop/b", "edited")
    history.edit("shop/a", "bad")
    if kept_in == "archive":
        history.archive()
    elif kept_in == "history":
        history.back_up(compacts=False)
    history.start()
    assert history.restore("-n", "shop", "--overwrite", "cm/a") == {"a"}
    assert history.value("shop/b") == "edited"
    assert json.loads(history.said.splitlines()[-1])["why"] == "configmaps/b"


def test_newer_backups_are_passed_over_only_for_a_named_object_or_after_a_question(history: History) -> None:
    history.days_pass(4)
    history.start()
    with pytest.raises(Unclear) as asked:
        history.restore("-n", "shop")
    newest, before = asked.value.args
    assert history.restore("-n", "shop", "--at", newest) == set()
    assert history.restore("-n", "shop", "--at", before) == {"old"}
    history.start()
    assert history.restore("-n", "shop", "cm/old") == {"old"}


def test_an_edit_is_not_undone_together_with_a_later_deletion_without_a_question(history: History) -> None:
    for value in ("good", "bad"):
        history.edit("shop/a", value)
        history.days_pass(1)
    history.delete("shop/b")
    history.days_pass(1)
    history.start()
    with pytest.raises(Unclear):
        history.restore("-n", "shop", "--overwrite", "cm/a")
    assert history.restore("-n", "shop", "cm/a", "--overwrite", "cm/a") == {"a"}


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("kept_in", ["backup", "history", "archive"])
@pytest.mark.parametrize("second", ["good", "bad"])
def test_an_object_that_was_deleted_twice_needs_a_question_if_the_versions_differ(
    second: str, kept_in: str, history: History
) -> None:
    history.put("shop/twice", labels={"value": "good"})
    history.days_pass(1)
    history.delete("shop/twice")
    history.days_pass(3 if kept_in == "backup" else 0)
    history.wait(minutes=10)
    history.put("shop/twice", labels={"value": second})
    if kept_in == "backup":
        history.days_pass(3)
    history.delete("shop/twice")
    if kept_in == "archive":
        history.archive()
    elif kept_in == "history":
        history.back_up(compacts=False)
    history.start()
    assert history.lost("cm/twice") == {"twice"} and ("more than once" in history.said) is (second == "bad")
    state: tuple[str, ...] = ()
    if second == "bad":
        with pytest.raises(Unclear) as asked:
            history.restore("-n", "shop", "cm/twice")
        _, older = asked.value.args
        state = "--at", older
    assert history.restore("-n", "shop", "cm/twice", *state) == {"twice"} and history.value("shop/twice") == "good"


@pytest.mark.parametrize("words", [(), ("--at", "latest")])
def test_the_advice_to_repeat_a_command_names_the_state_that_it_has_read(
    words: tuple[str, ...], history: History
) -> None:
    history.edit("shop/a", "good")
    history.days_pass(1)
    history.delete("shop/a")
    history.put("shop/a", labels={"value": "bad"})
    history.start()
    history.restore("-n", "shop", "cm/a", *words)
    (state,) = re.findall(r"rerun the command with `--at ([^`]+)`", history.said)
    history.days_pass(1)
    history.delete("shop/a")
    history.start()
    assert history.restore("-n", "shop", "cm/a", "--at", state) == {"a"} and history.value("shop/a") == "good"


@pytest.mark.parametrize("kept_in", ["backup", "history", "archive"])
def test_a_helm_release_comes_back_as_it_was_before_helm_marked_it(kept_in: str, history: History) -> None:
    def write_record(status: str) -> None:
        history.put(record, labels={"owner": "helm", "name": "app", "version": "1", "status": status, "value": status})

    record = "shop/sh.helm.release.v1.app.v1"
    write_record("deployed")
    history.days_pass(1)
    write_record("uninstalling")
    history.wait(minutes=10)  # a hook runs
    if kept_in == "backup":
        history.back_up()
    history.delete("shop/a", record)
    if kept_in == "archive":
        history.archive()
    elif kept_in == "history":
        history.back_up(compacts=False)
    history.start()
    try:
        history.restore("-n", "shop")
    except Unclear as asked:  # a backup has run since the mark
        history.restore("-n", "shop", "--at", asked.args[-1])
    assert history.value(record) == "deployed"
    assert "does not contain the latest version" not in history.said


@pytest.mark.parametrize(("selector", "is_missed"), [({"app": "web"}, False), ({}, True)])
def test_the_last_version_of_endpoints_is_missed_only_if_people_write_them(
    selector: dict[str, str], is_missed: bool, history: History
) -> None:
    def write(key: bytes, kind: str, **fields: Any) -> None:
        metadata = {"name": "web", "namespace": "shop", "uid": kind}
        whole = {"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields}
        history.cluster.put(key, json.dumps(whole).encode())

    service = b"/registry/services/specs/shop/web"
    endpoints = b"/registry/services/endpoints/shop/web"
    write(service, "Service", spec={"selector": selector})
    write(endpoints, "Endpoints", subsets=[{"addresses": [{"ip": "192.0.2.1"}]}])
    history.days_pass(1)
    history.put("shop", deletionTimestamp="2026-12-24T18:30:00Z")
    write(endpoints, "Endpoints")
    history.cluster.delete(service)
    history.cluster.delete(endpoints)
    history.delete("shop/a", "shop/b", "shop")
    history.back_up(compacts=False)
    history.start()

    assert "web" in history.lost("-n", "shop")
    assert ("does not contain the latest version of endpoints" in history.said) is is_missed


def test_a_quiet_namespace_is_searched_without_opening_each_backup(history: History) -> None:
    history.days_pass(20)
    history.start()
    with mock.patch.object(repository_search, "open_state", wraps=repository_search.open_state) as opened:
        assert history.lost("-n", "other") == set()
    assert opened.call_count == 5


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("kept_in", ["nothing", "archive", "history", "archive and history"])
def test_an_accident_that_the_newest_backup_shows_from_its_beginning_needs_no_key(
    kept_in: str, keyless: History
) -> None:
    keyless.put("other/c")
    keyless.cluster.compact(keyless.cluster.revision)
    keyless.wait(minutes=10)
    keyless.put("shop", deletionTimestamp="2026-12-24T18:30:00Z")
    keyless.delete("shop/a", "shop/b", "shop")
    if "archive" in kept_in:
        keyless.archive()
    if "history" in kept_in:
        keyless.wait(days=1)
        keyless.back_up(compacts=False)
    keyless.start()
    assert keyless.lost() == keyless.restore("-n", "shop") == {"shop", "a", "b"}


@pytest.mark.parametrize("began", ["with the namespace", "seconds before the backup"])
def test_an_accident_that_may_begin_in_a_locked_backup_is_not_restored_in_part_without_a_word(
    began: str, keyless: History
) -> None:
    keyless.wait(days=1)
    if began == "with the namespace":
        keyless.put("shop", deletionTimestamp="2026-12-24T18:30:00Z")
    keyless.delete("shop/a")
    if began != "with the namespace":
        keyless.archive()
    keyless.back_up()
    keyless.delete("shop/b")
    keyless.start()
    with pytest.raises(KeyNeeded) as asked:
        keyless.restore("-n", "shop")
    assert "the start of the incident" in keyless.said
    assert keyless.lost("--at", *asked.value.args) >= {"b"}


def test_without_a_loss_in_the_readable_backups_the_search_does_not_say_that_nothing_is_lost(keyless: History) -> None:
    keyless.start()
    with pytest.raises(KeyNeeded) as asked:
        keyless.lost("-n", "shop")
    assert keyless.lost("-n", "shop", "--at", *asked.value.args) == set()
    with pytest.raises(KeyNeeded) as asked:
        keyless.restore("-n", "shop", "cm/old")
    assert not asked.value.args, "the newest backup lacks this object"


@pytest.mark.parametrize("words", [("-n", "shpo"), ("-n", "other", "cm/a")])
def test_a_wrong_namespace_is_pointed_out_before_somebody_fetches_the_key(
    keyless: History, words: tuple[str, ...]
) -> None:
    keyless.start()
    with pytest.raises(KeyNeeded):
        keyless.restore(*words)
    assert "did you mean `-n shop`?" in keyless.said


@pytest.mark.extended
@pytest.mark.parametrize("compacts", [False, True])
@pytest.mark.parametrize(("empties_etcd", "lost"), [(True, {"shop", "a", "b"}), (False, {"old"})])
def test_a_backup_that_nobody_has_compared_is_not_taken_for_a_continuation(
    history: History, empties_etcd: bool, lost: set[str], compacts: bool
) -> None:
    history.wait(days=1)
    history.reinstall(empties_etcd=empties_etcd)
    for _ in range(3):
        history.back_up(compacts=compacts)
        history.wait(hours=1)
    history.start()
    try:
        assert history.lost("-n", "shop") == lost
    except Unclear as asked:
        assert history.lost("-n", "shop", "--at", asked.args[-1]) == lost
