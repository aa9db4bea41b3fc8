"""Real etcd goes on from every file that backstay writes, as if it had held the data all along."""

import json
import sys
from pathlib import Path

import pytest

from tests.model.handovers import Handover, carry_on, connected, differences, wait_for_compaction
from tests.support.harness.peers import Peer
from tests.support.harness.sampling import few
from tests.support.samples.released_program import source_of

pytestmark = pytest.mark.timeout(900)


@pytest.mark.extended
@pytest.mark.parametrize("seed", few(range(40), 2))
def test_etcd_goes_on_from_every_file(seed: int, newest_peer: Peer, tmp_path: Path) -> None:
    handover = Handover(newest_peer, tmp_path, seed)
    writers = handover.mending_writers() | {
        "the directory": (handover.copied, handover.expected.whole),
        "the snapshot": (lambda: handover.by_etcdutl(handover.snapshot), handover.expected.whole),
    }
    for name, (write, expected) in writers.items():
        assert handover.take_over(write()) == expected, name


@pytest.mark.parametrize("seed", few([40, 42, 43, 44, 46, 47], 1))
def test_the_files_of_version_0_5_are_mended(seed: int, newest_peer: Peer, tmp_path: Path) -> None:
    source = source_of("8964bb91", tmp_path / "released")
    handover = Handover(
        newest_peer, tmp_path, seed, ["env", f"PYTHONPATH={source}", sys.executable, "-m", "backstay", "serve"]
    )
    whole = handover.expected.whole
    for path, unmended in (
        (handover.directory, handover.copied()),
        (handover.snapshot, handover.by_etcdutl(handover.snapshot)),
    ):
        assert differences(handover.take_over(unmended), whole), "the history does not show the fault"
        assert "version-gap" in handover.backstay("snapshot", "verify", path, status=3)
    for name, (write, expected) in handover.mending_writers().items():
        assert handover.take_over(write()) == expected, name

    for start in (handover.copied(), handover.snapshot):
        place = handover.new_path()
        try:
            up = handover.backstay(
                "cluster",
                "up",
                "--directory",
                place,
                "--members",
                2,
                "--from",
                start,
                "--tls=false",
                "--yes",
                "-q",
                "-o",
                "json",
            )
            addresses = [
                member["client_url"].removeprefix("http://") for member in json.loads(up)["cluster"]["members"]
            ]
            for log in place.rglob("*.log"):
                wait_for_compaction(log)
            with connected(addresses[0]) as first, connected(addresses[1]) as second:
                assert carry_on(first, lambda: second) == whole, f"cluster up --from {start.name}"
        finally:
            handover.backstay("cluster", "down", "--directory", place)
