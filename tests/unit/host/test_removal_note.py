"""The note of Bitnami's preStop hook stays with the data that it describes."""

from pathlib import Path

from backstay.durable import LocalDisk
from backstay.host.member.data_dir_swap import DirectoryExchange, take_out
from backstay.host.member.pod import PodMember
from backstay.host.pod import PodHost, PodRequest
from tests.support.harness.running_clock import RunningClock


def test_new_data_starts_without_the_note_and_a_rollback_brings_it_back(tmp_path: Path) -> None:
    note, exchange = tmp_path / "member_removal.log", DirectoryExchange.of(tmp_path / "data", "1")
    written = iter(["old member removed", "", "new member removed"])

    def run_hook(request: PodRequest) -> None:
        if request is PodRequest.STOP:
            note.write_text(next(written))

    host, disk = PodHost(tmp_path, "/", run_hook), LocalDisk()
    member = PodMember(host=host, disk=disk, clock=RunningClock(), data_directories=(str(exchange.live),))
    exchange.restored.mkdir()
    member.stop()
    member.exchange_data(exchange.live, [exchange])
    member.start()
    assert not note.exists()

    member.stop()
    take_out(exchange, disk)
    member.start()
    assert note.read_text() == "old member removed"
