"""Breaks one promise of backstay.toml at a time, in each way to run, and watches the alerts, `status` and the metrics.

The commands and variables are those of the generated unit and CronJob. tests/cluster has the real systemd and kubelet.
"""

import itertools
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from backstay.testing import Etcd
from tests.support.backups.troubled_host import (
    SUBJECTS,
    Fault,
    Host,
    Starts,
    cronjob,
    mistake_in_the_configuration,
    service,
    timer,
    troubled_host,
)
from tests.support.harness.sampling import few

pytestmark = pytest.mark.slow


@pytest.fixture
def host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd
) -> Iterator[Host]:
    with troubled_host(tmp_path, monkeypatch, capsys, etcd) as host:
        yield host


WAYS = (timer, service, cronjob)
CASES = [
    (fault, WAYS[(number + turn) % len(WAYS)])
    for turn, (number, fault) in itertools.product(range(len(WAYS)), enumerate(SUBJECTS))
]


@pytest.mark.extended
@pytest.mark.parametrize("case", few(CASES, 4), ids=lambda case: "-".join(part.__name__ for part in case))
def test_a_trouble_alerts_once_when_it_begins_and_once_when_it_ends(
    host: Host, case: tuple[Fault, Callable[[Host, Starts], None]]
) -> None:
    fault, way = case
    begins, ends = SUBJECTS[fault]

    def story() -> Starts:
        host.alerts.clear()
        yield
        assert (host.subjects(), host.troubles()) == ([], [])
        host.check("status")
        before = host.manifests()
        with fault(host) as served:
            yield from host.night()
            assert host.subjects() == [begins]
            assert [name for name, count in host.manifests().items() if count > before[name]] == served.split()
            assert host.run("status")[0] != 0
            assert host.troubles() or fault is mistake_in_the_configuration  # then the metrics only grow old
        yield from host.night()
        assert (host.subjects(), host.troubles()) == ([ends], [])
        host.check("status")

    way(host, story())
