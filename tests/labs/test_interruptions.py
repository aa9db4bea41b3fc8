"""Whatever interrupts a lab, nothing of it runs or listens afterwards, and nothing of the learner's is lost."""

import json
from pathlib import Path

from tests.support.commands.ordinary_user import OrdinaryUser


def test_a_lab_goes_on_after_every_interruption(learner: OrdinaryUser) -> None:
    done = learner.run(str(Path(__file__).with_name("interrupt.py")))
    assert done.returncode == 0, done.stderr
    results = [json.loads(line) for line in done.stdout.splitlines()]
    assert [(each["step"], each["why"]) for each in results] == [
        ("killed supervisor", "it was killed"),
        ("killed terminal", "its terminal was closed"),
        ("time was up", "its time limit was reached"),
        ("paused", ""),
        ("full disk", "it was killed"),
    ]
    for each in results:
        assert each["is_gone"] and not each["listening"], each
        assert (each["notes"], each["hints"]) == ("the port is in the manifest", 1)
    spent = [each["seconds"] for each in results]
    assert spent == sorted(spent) and spent[0] >= 99 and spent[-1] < 1000, "the clock has lost or won time"
    assert "no space left" in results[-1]["not_saved"] and "for a lab" in results[-1]["refused"]
