"""The bench of the server: an interrupted run goes on, the worst cell decides, the chart shows what the table says."""

from pathlib import Path
from xml.etree import ElementTree

import pytest

from bench.server import chart, goals, page
from bench.server.record import Record, Wish

WISH = Wish(("put", "start"), 2, 0.5, "etcd 3.7.3")


def measured(path: Path) -> Record:
    """Twice and half of etcd's puts, and a start that takes half as long."""
    record = Record.begin(path, WISH)
    for number in range(2):
        for side, one, several, seconds in (("ours", 2000.0, 500.0, 0.5), ("theirs", 1000.0, 1000.0, 1.0)):
            for cell, rate in (("put 64 over 1", one), ("put 64 over 16", several)):
                record.add(number, side, cell, {"rate": rate, "p50": 0.001, "p99": 0.002, "processor": 1 / rate})
            record.add(number, side, "start", {"seconds": seconds})
    return record


def test_an_interrupted_run_goes_on_where_it_was(tmp_path: Path) -> None:
    path = tmp_path / "run.jsonl"
    record = measured(path)
    cut = path.read_text()[:-20]
    path.write_text(cut)
    again = Record.go_on(path)
    assert again is not None and again.wish == WISH
    assert again.has(0, "theirs", ["start"]) and not again.has(1, "theirs", ["start"])
    again.add(1, "theirs", "start", {"seconds": 1.0})
    assert [each.ratio for each in goals.reached(again)] == [each.ratio for each in goals.reached(record)]
    assert Record.go_on(tmp_path / "none") is None


def test_a_goal_over_several_cells_is_judged_by_the_worst(tmp_path: Path) -> None:
    found = {each.goal.what: each for each in goals.reached(measured(tmp_path / "run.jsonl"))}
    puts, processor, start = (
        found["puts, 64 at a time"],
        found["CPU time of a put"],
        found["start with 1 GiB of data"],
    )
    assert (puts.ratio, processor.ratio, start.ratio) == (0.5, 2.0, 0.5)
    assert not puts.satisfies(2) and not processor.satisfies(0.3) and start.satisfies(1)
    assert "| puts, 64 at a time | 500/s | 1,000/s | 2x | 0.50x | **missed** |" in page.goals(list(found.values()))


def test_the_table_and_the_chart_say_the_same(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    record = measured(tmp_path / "run.jsonl")
    found = list(goals.reached(record))
    assert "| start with 1 GiB of data | 0.5 s | 1.0 s | 0.50 |" in page.section(record, found)
    picture = ElementTree.fromstring(chart.draw(found, WISH.peer))
    texts = [each.text for each in picture.iter("{http://www.w3.org/2000/svg}text")]
    assert texts[texts.index("start with 1 GiB of data") + 1] == "2.0"
    assert texts[texts.index("puts") + 1] == "0.5"
