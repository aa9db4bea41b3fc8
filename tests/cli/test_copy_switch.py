"""`copy --switch`: concurrent changes, corruption on either side, `kill -9`, and the forwarding note at the old location."""

import errno
import json
import os
import shutil
import signal
import tomllib
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from backstay import errors, open_source
from backstay.backups.copy.verified_copy import VerifiedCopy
from backstay.blobs.local import LocalStore
from backstay.cli.commands.config import add as config_add
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.jobs.switch import steps as repository_switch
from backstay.repository.notes.forwarding import put_forwarding
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.backups.timer_hosts import Said
from tests.support.backups.two_copies import TwoCopies, two_copies
from tests.support.commands.repository_cli import files_in

pytestmark = pytest.mark.slow

WARNINGS = errors.ExitStatus.WARNINGS


@pytest.fixture
def copies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TwoCopies]:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with two_copies(tmp_path) as found:
        for name in ("new", "other"):
            (found.root / name).mkdir()
        yield found


def switch(copies: TwoCopies, name: str = "near", to: str = "new", *words: str) -> Said:
    return copies.hosts.type("copy", name, copies.root / to, "--switch", *words)


def location(copies: TwoCopies, name: str = "near") -> str:
    return Path(tomllib.loads(copies.hosts.config.read_text())["repositories"][name]["location"]).name


def hold_reasons(copies: TwoCopies, name: str = "near") -> list[str]:
    return [hold["reason"] for hold in json.loads(copies.hosts.must("hold", "list", name, "-o", "json"))]


def largest_run(directory: Path) -> Path:
    return max(directory.glob("runs/*/base/*/*/*/*"), key=lambda file: file.stat().st_size)


def corrupt(file: Path) -> None:
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    file.unlink()
    file.write_bytes(data)


@contextmanager
def once_before(
    owner: Any, name: str, action: Callable[[], object], when: Callable[..., bool] = lambda *_: True
) -> Iterator[None]:
    """Run `action` before the first call of a function whose arguments satisfy `when`."""
    original = getattr(owner, name)
    pending = [action]

    def hooked(*arguments: Any, **options: Any) -> Any:
        if pending and when(*arguments):
            pending.pop()()
        return original(*arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, hooked)
        yield
    assert not pending, "the hook was never reached"


def switch_while(copies: TwoCopies, action: Callable[[], object], moment: str = "copying") -> Said:
    """Switch `near` to `new`, with `action` in the middle of the first copy, or just before the locks are taken."""

    def is_first_run(store: LocalStore, name: str, *_: object) -> bool:
        return store.location == str(copies.root / "new") and name.startswith("runs/")

    if moment == "copying":
        hook = once_before(LocalStore, "put", action, is_first_run)
    else:
        hook = once_before(repository_switch.Switch, "commit", action)
    with hook:
        return switch(copies)


def forked(work: Callable[[], int]) -> int:
    """Start `work` in a child process, which exits with its result. The child must not use the etcd of the test."""
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        child = os.fork()
    if child:
        return child
    status = 99
    try:
        os.closerange(3, 3 + 1000)  # a lock that the parent holds must end when the parent releases it
        status = work()
    finally:
        os._exit(status)


def exit_status(child: int) -> int:
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def await_lock_request(child: int) -> None:
    def is_waiting() -> bool:
        return any("->" in line and f" {child} " in line for line in Path("/proc/locks").read_text().splitlines())

    assert wait_until(is_waiting, SystemClock(), timeout=60)


def test_a_switch_includes_concurrent_changes_and_readers_of_the_old_location_report_it(copies: TwoCopies) -> None:
    def change() -> None:
        copies.night()
        with copies.etcd.client() as client:
            client.kv.put(b"/shop/during-the-copy", b"saved by the timer")
        copies.hosts.must("run", "--once")
        copies.hosts.must("hold", "add", "--at", "latest", "--reason", "audit")
        copies.hosts.config.write_text(copies.hosts.config.read_text() + "# edited during the copy\n")

    said = switch_while(copies, change)
    assert (said.status, location(copies)) == (0, "new"), said.err
    assert copies.hosts.config.read_text().endswith("# edited during the copy\n")
    assert hold_reasons(copies) == ["audit"]
    assert "saved by the timer" in copies.hosts.must("get", "near", "/shop/during-the-copy", "-i", copies.key)

    old = copies.hosts.type(
        "restore", copies.root / "near", "--to", copies.root / "old.db", "-i", copies.kit, host="bare"
    )
    assert (old.status, f"moved the repository to `{copies.root / 'new'}`" in old.err) == (WARNINGS, True)
    assert not (copies.root / "new/moved").exists()


@pytest.mark.extended
@pytest.mark.parametrize("moment", ["copying", "before the locks"])
def test_a_concurrent_key_replacement_is_included(copies: TwoCopies, moment: str) -> None:
    said = switch_while(copies, copies.replace, moment)
    assert (said.status, location(copies)) == (0, "new"), said.err
    assert copies.readable(copies.new_kit, "new") == [True] * 2
    assert not any(copies.readable(copies.kit, "new"))
    copies.night()
    copies.hosts.must("verify", "near", "--all", "-i", copies.new_key)


@pytest.mark.extended
def test_a_backup_just_before_the_locks_is_included(copies: TwoCopies) -> None:
    assert switch_while(copies, copies.night, "before the locks").status == 0
    assert copies.readable(copies.kit, "new") == [True] * 3


@pytest.mark.extended
def test_concurrent_switches_of_two_repositories_both_take_effect(copies: TwoCopies) -> None:
    assert switch_while(copies, lambda: switch(copies, "far", "other")).status == 0
    assert (location(copies, "near"), location(copies, "far")) == ("new", "other")


@pytest.mark.extended
def test_the_slower_of_two_switches_of_one_repository_fails(copies: TwoCopies) -> None:
    said = switch_while(copies, lambda: switch(copies, "near", "other"))
    assert (said.status, location(copies), "backstay.toml changed during the copy" in said.err) == (2, "other", True)
    assert f"`{copies.root / 'other'}`" in copies.hosts.type("list", copies.root / "near").err


@pytest.mark.extended
@pytest.mark.parametrize("edit", ["invalid", "removed", "taken"])
def test_a_conflicting_edit_prevents_the_switch(copies: TwoCopies, edit: str) -> None:
    text = copies.hosts.config.read_text()
    edited = {
        "invalid": text + "[",
        "removed": text.replace("repositories.near]", "repositories.close]").replace('"near"', '"close"'),
        "taken": text.replace(str(copies.root / "far"), str(copies.root / "new")),
    }[edit]
    assert switch_while(copies, lambda: copies.hosts.config.write_text(edited)).status == 2
    assert copies.hosts.config.read_text() == edited
    assert not list(copies.root.glob("near/moved/*"))


@pytest.mark.extended
def test_a_slower_config_add_does_not_undo_a_switch(copies: TwoCopies) -> None:
    with once_before(config_add, "make_repository", lambda: switch(copies)):
        copies.hosts.must("config", "add", "--to", f"third={copies.root / 'third'}")
    assert location(copies) == "new"
    assert location(copies, "third") == "third"


@pytest.mark.extended
def test_a_command_that_starts_during_the_last_step_waits_and_uses_the_new_location(copies: TwoCopies) -> None:
    children: list[int] = []

    def start_hold() -> None:
        words = ("hold", "add", "near", "--at", "latest", "--reason", "late")
        children.append(forked(lambda: copies.hosts.type(*words).status))
        await_lock_request(children[0])

    with once_before(repository_switch, "put_forwarding", start_hold):
        assert switch(copies).status == 0
    assert (exit_status(children[0]), hold_reasons(copies)) == (0, ["late"])


@pytest.mark.extended
def test_a_backup_that_waited_for_the_switch_uses_the_new_location(copies: TwoCopies) -> None:
    from backstay.daemon.base_run import BaseRun

    with once_before(BaseRun, "attempt", lambda: switch(copies)):
        copies.hosts.must("backup")
    counts = [len(list(copies.root.glob(f"{name}/manifests/*/*"))) for name in ("near", "new")]
    assert counts[1] > counts[0]


@pytest.mark.extended
def test_a_change_on_another_host_is_included_or_reports_the_move(copies: TwoCopies) -> None:
    copies.hosts.must("admit", "--root-key", copies.kit, "--writer", "cp2", host="cp2")
    hold = ("hold", "add", copies.root / "near", "--at", "latest", "--reason")
    with once_before(repository_switch, "put_forwarding", lambda: copies.hosts.must(*hold, "early", host="cp2")):
        assert switch(copies).status == 0
    assert hold_reasons(copies) == ["early"]

    assert switch(copies, "near", "near").status == 0
    with once_before(LocalStore, "put", lambda: switch(copies), lambda _, name, *__: name.startswith("holds/")):
        late = copies.hosts.type(*hold, "late", host="cp2")
    assert "moved the repository" in late.err


@pytest.mark.extended
def test_other_hosts_are_named_with_the_command_that_finishes_the_move(copies: TwoCopies) -> None:
    for host in ("cp2", "standby", "maintenance"):
        copies.hosts.must("admit", "--root-key", copies.kit, "--writer", host, host=host)
    copies.night("cp2")
    copies.hosts.must("run", "--once", host="standby")
    said = switch(copies)
    assert "cp2 and standby, until you run the command below" in said.out
    assert ",cp2,standby --start" in said.out
    assert "maintenance may also run maintenance for repository near" in said.err


@pytest.mark.extended
@pytest.mark.parametrize("pattern", ["runs/*/base/*/*/*/*", "keys/*/*", "holds/*", "manifests/*/0000000000000001"])
@pytest.mark.parametrize("fault", [corrupt, lambda file: os.truncate(file, 5), Path.unlink])
def test_corruption_in_an_earlier_copy_is_repaired(
    copies: TwoCopies, pattern: str, fault: Callable[[Path], None]
) -> None:
    copies.hosts.must("hold", "add", "--at", "latest", "--reason", "audit")
    copies.hosts.must("copy", "near", copies.root / "new")
    intact = files_in(copies.root / "new")
    file = min(copies.root.glob(f"new/{pattern}"))
    file.chmod(0o600)
    fault(file)
    said = switch(copies)
    assert said.status == 0, said.err
    assert intact.items() <= files_in(copies.root / "new").items()


@pytest.mark.extended
def test_a_target_that_corrupts_what_it_stores_prevents_the_switch(
    copies: TwoCopies, monkeypatch: pytest.MonkeyPatch
) -> None:
    put = LocalStore.put

    def faulty_put(store: LocalStore, name: str, *rest: Any, **options: Any) -> int:
        size = put(store, name, *rest, **options)
        if "/base/" in name:
            corrupt(Path(store.location, name))
        return size

    monkeypatch.setattr(LocalStore, "put", faulty_put)
    assert (switch(copies).status, location(copies)) == (errors.ObjectDamaged.kind.exit_status, "near")


@pytest.mark.extended
@pytest.mark.parametrize("pattern", ["runs/*/base/*/*/*/*", "keys/*/*", "manifests/*/0000000000000001"])
@pytest.mark.parametrize("fault", [corrupt, Path.unlink])
@pytest.mark.parametrize("has_earlier_copy", [False, True])
def test_corruption_at_the_source_gives_status_3_unless_the_target_has_the_file(
    copies: TwoCopies, pattern: str, fault: Callable[[Path], None], has_earlier_copy: bool
) -> None:
    if has_earlier_copy:
        copies.hosts.must("copy", "near", copies.root / "new")
    fault(min(copies.root.glob(f"near/{pattern}")))
    said = switch(copies)
    assert (said.status, location(copies)) == (0 if has_earlier_copy else WARNINGS, "new"), said.err
    if has_earlier_copy:
        copies.hosts.must("verify", "near", "--all", "-i", copies.key)
    else:
        assert "corrupt or missing at both locations" in said.err
        old, new = (files_in(copies.root / name) for name in ("near", "new"))
        assert all(
            new[name] == data for name, data in old.items() if str(name).startswith(("runs", "keys", "manifests"))
        )


@pytest.mark.extended
@pytest.mark.parametrize(("is_whole_storage", "result"), [(False, "new"), (True, "near")])
def test_a_bad_sector_is_corruption_but_a_failing_storage_is_not(
    copies: TwoCopies, monkeypatch: pytest.MonkeyPatch, is_whole_storage: bool, result: str
) -> None:
    bad = largest_run(copies.root / "near")
    failures: list[str] = []
    pread = os.pread

    def failing_pread(descriptor: int, *rest: int) -> bytes:
        path = os.readlink(f"/proc/self/fd/{descriptor}")
        if path == str(bad) or (is_whole_storage and failures and "/near/" in path):
            failures.append(path)
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return pread(descriptor, *rest)

    monkeypatch.setattr(os, "pread", failing_pread)
    expected = errors.StorageFailed.kind.exit_status if is_whole_storage else WARNINGS
    assert (switch(copies).status, location(copies)) == (expected, result)


@pytest.mark.extended
def test_a_missing_archive_batch_gives_status_3(copies: TwoCopies) -> None:
    for number in range(3):
        copies.hosts.wait(minutes=2)
        with copies.etcd.client() as client:
            client.kv.put(b"/shop/change", b"%d" % number)
        copies.hosts.must("run", "--once")
    sorted(copies.root.glob("near/runs/*/log/0*/*/*/*"))[-2].unlink()
    said = switch(copies)
    assert (said.status, "an archive batch" in said.err) == (WARNINGS, True)


@pytest.mark.extended
def test_a_kill_at_any_step_loses_nothing_and_the_same_command_finishes_the_move(copies: TwoCopies) -> None:
    copies.hosts.must("hold", "add", "--at", "latest", "--reason", "audit")
    saved = shutil.copytree(copies.root, copies.root.with_name("saved"))
    source = files_in(copies.root / "near")

    def killed_switch(step: int) -> int:
        steps = iter(range(step))

        def hook(operation: Callable[..., None]) -> Callable[..., None]:
            def hooked(*arguments: Any) -> None:
                if next(steps, None) is None:
                    os.kill(os.getpid(), signal.SIGKILL)
                operation(*arguments)

            return hooked

        for name in ("sync", "sync_directory"):  # before and after each file gets its name
            setattr(LocalDisk, name, hook(getattr(LocalDisk, name)))
        return switch(copies).status

    outcomes = set()
    for step in range(1000):
        if (status := exit_status(forked(lambda step=step: killed_switch(step)))) == 0:  # type: ignore[misc]
            break
        assert status == -signal.SIGKILL
        outcomes.add(location(copies))
        assert source.items() <= files_in(copies.root / "near").items()
        assert copies.hosts.type("verify", "near", "--all", "--level", "intact").status in (0, WARNINGS)
        said = switch(copies)
        assert (said.status, location(copies), hold_reasons(copies)) == (0, "new", ["audit"]), said.err
        assert copies.hosts.type("list", copies.root / "near").status == WARNINGS
        for name in ("near", "new", "cp1"):
            shutil.rmtree(copies.root / name)
            shutil.copytree(saved / name, copies.root / name)
        shutil.copy(saved / "backstay.toml", copies.hosts.config)
    assert (status, outcomes) == (0, {"near", "new"})


@pytest.mark.extended
def test_every_reader_reports_the_note_and_none_follows_it(copies: TwoCopies) -> None:
    assert switch(copies).status == 0
    with copies.etcd.client() as client:
        client.kv.put(b"/shop/only-at-the-new-location", b"value")
    copies.night()
    old = copies.root / "near"
    for words in (
        ("list", old),
        ("show", old),
        ("status", old),
        ("verify", old, "--all"),
        ("keys", old),
        ("keys", old, "--at", "latest"),
        ("kube", "get", old, "configmaps"),
        ("hold", "list", old),
        ("restore", old, "--to", copies.root / "old.db"),
        ("copy", old, copies.root / "other"),
        ("copy", old, copies.root / "other", "-o", "json"),
    ):
        said = copies.hosts.type(*words, "-i", copies.kit, host="bare")
        assert (words, said.status, said.err.count("moved the repository to")) == (words, WARNINGS, 1)
        assert "only-at-the-new-location" not in said.out
    assert not (copies.root / "other/moved").exists()
    with pytest.warns(UserWarning, match="moved the repository to"), open_source(old, identities=[copies.kit]):
        pass


@pytest.mark.extended
def test_the_location_in_an_untrusted_note_is_not_shown(copies: TwoCopies) -> None:
    put_forwarding(copies.opened("near"), "s3://forged", SigningKey(os.urandom(32)), copies.hosts.now())
    said = copies.hosts.type("list", "near")
    assert (said.status, "not signed by a trusted host" in said.err, "forged" in said.err) == (WARNINGS, True, False)
    assert copies.hosts.type("run", "--now").status == WARNINGS
    assert switch(copies, "near", "near").status == 0
    assert len(copies.readable(copies.kit, "near")) == 3, "a note must not stop the backups"


@pytest.mark.extended
@pytest.mark.parametrize("may_delete", [True, False])
def test_switching_back_removes_the_note(copies: TwoCopies, monkeypatch: pytest.MonkeyPatch, may_delete: bool) -> None:
    def denied(store: LocalStore, name: str) -> None:
        raise errors.StorageDenied(f"cannot delete `{name}`")

    for target, former in (("new", "near"), ("near", "new"), ("new", "near")):
        with monkeypatch.context() as patch:
            if not may_delete:
                patch.setattr(LocalStore, "delete", denied)
            said = switch(copies, "near", target)
        assert said.status == 0, said.err
        copies.night()
        assert [copies.hosts.type("list", copies.root / name).status for name in (target, former)] == [0, WARNINGS]
    assert copies.readable(copies.kit, "new") == [True] * 5


@pytest.mark.extended
def test_a_read_only_source_does_not_prevent_the_switch(copies: TwoCopies, monkeypatch: pytest.MonkeyPatch) -> None:
    def denied(*_: object) -> None:
        raise errors.StorageDenied("the file system is read-only")

    monkeypatch.setattr(repository_switch, "put_forwarding", denied)
    said = switch(copies)
    assert (said.status, location(copies), "could not record the new location" in said.err) == (0, "new", True)


@pytest.mark.extended
def test_two_repositories_of_a_cluster_never_get_the_same_id(copies: TwoCopies) -> None:
    copies.hosts.must("copy", "near", copies.root / "other")
    shutil.rmtree(copies.root / "far")
    (copies.root / "far").mkdir()
    assert switch(copies, "near", "far").status == 2
    for source in ("near", copies.root / "other"):
        assert copies.hosts.type("copy", source, "far").status == 2
    assert not list((copies.root / "far").iterdir())


@pytest.mark.extended
def test_unchanged_objects_are_not_read_again_while_the_locks_are_held(
    copies: TwoCopies, monkeypatch: pytest.MonkeyPatch
) -> None:
    checked: list[str] = []
    update_object = VerifiedCopy._update_object

    def hold_and_watch() -> None:
        copies.hosts.must("hold", "add", "--at", "latest", "--reason", "audit")

        def watched(copy: VerifiedCopy, source: Any, name: str, *rest: Any, **options: Any) -> bool:
            checked.append(name)
            return update_object(copy, source, name, *rest, **options)

        monkeypatch.setattr(VerifiedCopy, "_update_object", watched)

    assert switch_while(copies, hold_and_watch, "before the locks").status == 0
    assert {name.partition("/")[0] for name in checked} - {"record"} == {"holds"}


@pytest.mark.parametrize("outer", ["near", "far", "link"])
def test_a_location_inside_a_repository_is_refused(copies: TwoCopies, outer: str) -> None:
    (copies.root / "link").symlink_to("near")
    inner = copies.root / outer / "moved-here"
    inner.mkdir()
    said = switch(copies, to=f"{outer}/moved-here")
    assert said.status == errors.ExitStatus.USAGE
    assert "is inside" in said.err
    assert location(copies) == "near"
    assert not any(inner.iterdir())
