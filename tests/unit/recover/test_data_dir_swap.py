"""An exchange of directories is finished or taken back from every state that a kill between two moves leaves."""

import contextlib
import shutil
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from backstay.durable import LocalDisk
from backstay.host.member.data_dir_swap import DirectoryExchange, RestoredDataLost, put_in_place, take_out
from backstay.recover.host import control_plane


class Killed(BaseException):
    """The process died here: no clean-up of the code under test may count on it."""


class DyingAtSync(LocalDisk):
    """Dies at the nth sync of a directory, which follows each rename."""

    def __init__(self, dying: int) -> None:
        self._left = dying

    def sync_directory(self, path: Path) -> None:
        self._left -= 1
        if self._left == 0:
            raise Killed
        super().sync_directory(path)


@pytest.fixture(params=[True, False], ids=["old data", "no old data"])
def exchange(request: pytest.FixtureRequest, tmp_path: Path) -> DirectoryExchange:
    exchange = DirectoryExchange.of(tmp_path / "etcd", "ID")
    make(exchange.restored, "restored")
    if request.param:
        make(exchange.live, "old")
    return exchange


def test_the_restored_directory_takes_the_place_and_the_old_one_is_kept(exchange: DirectoryExchange) -> None:
    had_old = exchange.live.exists()
    for step in interruptions(lambda disk: put_in_place(exchange, disk)):
        put_in_place(exchange, LocalDisk())
        assert content(exchange.live) == "restored", f"killed at {step}"
        assert content(exchange.kept) == ("old" if had_old else None)


def test_an_exchange_is_taken_back_from_wherever_it_was(exchange: DirectoryExchange, tmp_path: Path) -> None:
    had_old = exchange.live.exists()
    for forth in (1, 2, None):
        for back in (1, 2, 3, None):
            killed(lambda disk: put_in_place(exchange, disk), forth)
            killed(lambda disk: take_out(exchange, disk), back)
            take_out(exchange, LocalDisk())
            take_out(exchange, LocalDisk())
            assert content(exchange.live) == ("old" if had_old else None), f"killed at {forth}, then at {back}"
            assert content(exchange.rejected) == "restored"
            assert not exchange.kept.exists()
            exchange.rejected.rename(exchange.restored)


@pytest.mark.parametrize("forth", [*range(1, 13), None])
def test_only_what_etcd_owns_moves_wherever_the_exchange_is_killed(forth: int | None, tmp_path: Path) -> None:
    """A repository in the data directory ended in the directory that the report says to remove."""

    def tree(directory: Path) -> dict[str, str]:
        return {str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()}

    old = {"member/db": "old", "log/wal/0.wal": "old", "member_id": "old"}
    new = {"member/db": "new", "log/wal/0.wal": "new"}
    others = {"backups/repository": "theirs", "log/notes": "theirs"}
    for back in (*range(1, 13), None):
        exchange = DirectoryExchange.of(tmp_path / str(back) / "etcd", "ID", parts=("log/wal", "member"))
        for directory, files in ((exchange.live, old | others), (exchange.restored, new)):
            for name, text in files.items():
                (directory / name).parent.mkdir(parents=True, exist_ok=True)
                (directory / name).write_text(text)
        killed(partial(put_in_place, exchange), forth)
        assert others.items() <= tree(exchange.live).items()
        if back is None:
            put_in_place(exchange, LocalDisk())
            assert (tree(exchange.live), tree(exchange.kept), exchange.restored.exists()) == (new | others, old, False)
        killed(partial(take_out, exchange), back)
        take_out(exchange, LocalDisk())
        assert (tree(exchange.live), tree(exchange.rejected), exchange.kept.exists()) == (old | others, new, False)


@pytest.mark.parametrize("forth", [1, None])
@pytest.mark.parametrize("back", [1, 2, 3])
def test_an_etcd_that_a_boot_started_between_two_moves_is_not_taken_for_the_old_data(
    forth: int | None, back: int, tmp_path: Path
) -> None:
    """Its empty directory counted as the old one, which stayed aside."""
    exchange = DirectoryExchange.of(tmp_path / "etcd", "ID")
    make(exchange.restored, "restored")
    make(exchange.live, "old")
    killed(lambda disk: put_in_place(exchange, disk), forth)
    boot(exchange)
    put_in_place(exchange, LocalDisk())
    assert (content(exchange.live), content(exchange.kept)) == ("restored", "old")
    killed(lambda disk: take_out(exchange, disk), back)
    boot(exchange)
    take_out(exchange, LocalDisk())
    assert (content(exchange.live), content(exchange.rejected)) == ("old", "restored")


def test_services_restarted_by_a_boot_are_stopped_before_the_exchange(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`--resume` left it running, for its journal said that everything was stopped."""
    acts = list[str]()
    monkeypatch.setattr(control_plane, "stop", lambda work: acts.append("stop"))
    etcd = SimpleNamespace(is_running=lambda: not acts, exchange_data=lambda *_: acts.append("exchange"))
    exchange = DirectoryExchange.of(tmp_path / "etcd", "ID")
    plan = SimpleNamespace(
        components=("etcd",),
        exchanges=(exchange,),
        renames=(exchange,),
        data_directory=exchange.live,
        data_target=exchange.restored,
    )
    work: Any = SimpleNamespace(plan=plan, etcd=etcd, members=lambda: [etcd], journal=journal_after_stop())
    control_plane.exchange(work)
    assert acts == ["stop", "exchange"]


def test_old_data_stays_in_place_if_the_restored_directory_was_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(control_plane, "stop", lambda work: None)
    exchange = DirectoryExchange.of(tmp_path / "etcd", "ID")
    make(exchange.live, "old")
    plan = SimpleNamespace(exchanges=(exchange,), renames=(exchange,))
    work: Any = SimpleNamespace(plan=plan, disk=LocalDisk(), journal=journal_after_stop(exchange.live))

    with pytest.raises(RestoredDataLost):
        control_plane.exchange(work)
    control_plane.put_old_data_back(work, written_by="restore")

    assert content(exchange.live) == "old"


def journal_after_stop(*old: Path) -> SimpleNamespace:
    results = {"stop": {"old": [str(directory) for directory in old]}}
    return SimpleNamespace(result=results.get, has_begun=lambda step: True, state=None, advance=lambda event: None)


def boot(exchange: DirectoryExchange) -> None:
    """The unit of etcd starts, and founds a store where there is none."""
    if not exchange.live.exists():
        make(exchange.live, "founded at the boot")


def interruptions(act: Callable[[LocalDisk], None]) -> Iterator[int | None]:
    for step in (1, None):
        killed(act, step)
        yield step


def killed(act: Callable[[LocalDisk], None], step: int | None) -> None:
    with contextlib.suppress(Killed):
        act(DyingAtSync(step) if step is not None else LocalDisk())


def make(directory: Path, text: str) -> None:
    if directory.exists():
        shutil.rmtree(directory)
    directory.mkdir()
    (directory / "content").write_text(text)


def content(directory: Path) -> str | None:
    return (directory / "content").read_text() if directory.exists() else None
