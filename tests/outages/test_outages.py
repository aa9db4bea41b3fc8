"""Generated outages under a real API server, and an administrator who follows `doctor`'s advice to the end.

    python -m tests.outages 1-20 57       a line for each of these cases, and their screens in build/outages

`cases.py` draws a case from `faults.py`, `outage.py` breaks the cluster, `administrator.py` works, and `referee.py` has the checks.
"""

import os
from collections.abc import Iterator

import pytest

from tests.outages import fork_server
from tests.outages.cases import CASES, draw
from tests.outages.cluster import Run
from tests.outages.play import play
from tests.support.harness.sampling import few
from tests.support.life.machine import require_machines


@pytest.fixture(scope="session")
def run(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    """All workers share the templates."""
    require_machines()
    own = tmp_path_factory.getbasetemp()
    shared = own.parent if "PYTEST_XDIST_WORKER" in os.environ else own
    with fork_server.serving() as commands:
        yield Run(shared / "outage-templates", commands)


@pytest.mark.parametrize("number", few(range(1, CASES + 1), 4), ids="case-{:03}".format)
def test_the_advice_ends_the_outage(number: int, run: Run) -> None:
    result = play(draw(number), run)
    assert not result.misses, f"{result}\n\n{result.transcript}"
