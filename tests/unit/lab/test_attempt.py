"""What is kept of an attempt: its clock counts the learner's time, and not that of a machine that was asleep."""

import time
from types import SimpleNamespace

import pytest

from backstay.errors import BackstayError
from backstay.lab.cluster import supervisor
from backstay.lab.cluster.settings import make_settings
from backstay.lab.state.attempt import Attempt, read_attempt, read_beat, write_attempt
from backstay.lab.state.directories import LabDirectory, LabsDirectory


@pytest.fixture
def place(tmp_path) -> LabDirectory:  # type: ignore[no-untyped-def]
    made = LabsDirectory(tmp_path).of("exam")
    made.make()
    return made


def test_a_lab_does_not_end_because_its_machine_slept(place: LabDirectory, monkeypatch: pytest.MonkeyPatch) -> None:
    ends: list[str] = []
    moments = [0.0, 1.0, 2.0, 9000.0, 9001.0]

    def look(*_: object) -> tuple[list[object], ...]:
        if len(moments) == 1:
            ends.append("paused")
        return [], [], []

    clock = SimpleNamespace(time=lambda: moments.pop(0), strftime=time.strftime, localtime=time.localtime)
    monkeypatch.setattr(supervisor, "time", clock)
    monkeypatch.setattr(supervisor, "select", SimpleNamespace(select=look))
    settings = make_settings(place, None, port_names=("client",), scheme="http", until=100.0)
    assert supervisor._wait(place, settings, ends, is_owned=False) == "paused"
    beat = read_beat(place)
    assert beat is not None
    assert (beat.slept, beat.until) == (8998.0, 9098.0)


def test_an_attempt_from_another_release_can_be_restarted(place: LabDirectory) -> None:
    write_attempt(place, Attempt("exam", began=100.0))
    file = place.behind / "attempt.json"
    file.write_text(file.read_text().replace('"version": 1', '"version": 99'))
    with pytest.raises(BackstayError, match="a different version") as refused:
        read_attempt(place)
    assert "backstay lab reset exam" in refused.value.next_step


def test_time_asleep_is_skipped_once() -> None:
    attempt = Attempt("exam", began=100.0)
    assert attempt.skip_sleep(8998.0) and not attempt.skip_sleep(8998.0)
    assert attempt.seconds(9200.0) == 102.0
    attempt.stop(9200.0)
    attempt.go_on(20_000.0)  # with another supervisor, which has slept less
    assert attempt.skip_sleep(10.0)
    assert attempt.seconds(20_020.0) == 112.0
