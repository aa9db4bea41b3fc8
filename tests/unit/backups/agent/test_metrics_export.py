"""What the maintainer writes beside the agent's metrics: node_exporter reads both files, and drops a series that two have."""

from pathlib import Path

from backstay.backups.agent.metrics import LAST_RUN, MAINTAINED, SOURCE_UP, Sample, exposition
from backstay.backups.agent.metrics_export import series_beside


def test_the_maintainer_writes_no_series_that_the_agent_has_written(tmp_path: Path) -> None:
    agent, maintainer = tmp_path / "prod.prom", tmp_path / "prod-maintain.prom"
    shared = Sample(SOURCE_UP, ("prod",), 1.0)
    agent.write_text(exposition([shared, Sample(LAST_RUN, ("prod", "agent"), 2.0)]))
    own = [Sample(LAST_RUN, ("prod", "maintainer"), 3.0), Sample(MAINTAINED, ("prod",), 3.0)]
    maintainer.write_text(exposition([shared, *own], without=series_beside(maintainer)))
    assert series_beside(agent) == {f'{own[0].metric.name}{{cluster="prod",role="maintainer"}}',
                                    f'{own[1].metric.name}{{cluster="prod"}}'}  # fmt: skip
    assert not series_beside(agent) & series_beside(maintainer)
