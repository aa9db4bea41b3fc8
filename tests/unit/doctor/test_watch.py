"""The watch of `run` over hours and days: what deserves an alert, when it begins, and when it ends."""

import json
import random
from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.doctor.facts import Facts
from backstay.doctor.vitals.counters import Counters, Reading
from backstay.doctor.vitals.diagnosed_causes import diagnose_causes
from backstay.doctor.vitals.history import MOST_SAMPLES, Sample, WatchHistory, periods_of, read_history, with_sample
from backstay.doctor.watch import judge
from backstay.errors.suggest import advice, decode_advice, encode_advice
from backstay.snapshot.hash_history import HashHistory
from backstay.text.typed_json import to_json
from tests.support.incidents.doctor_triggers import TRIGGERS
from tests.support.incidents.vital_signs import MONTH, TIME, gained
from tests.unit.doctor.healthy import DISK, GIBIBYTE, NOW, facts, health, live, member, status

DAY = 24 * 60
GOLDEN = Path(__file__).parents[2] / "data" / "etcd_history.json"


def alerts(world: Callable[[int], Facts], minutes: Iterable[int]) -> dict[int, dict[str, str]]:
    """The minutes at which the open troubles change, with the evidence for each code."""
    history, told, changes = WatchHistory(), dict[str, str](), {}
    for minute in minutes:
        outcome = judge(
            replace(world(minute), now=NOW + timedelta(minutes=minute), samples=history.samples), history, HashHistory()
        )
        present = {code: told[code] for code in told.keys() & outcome.undecided}
        present |= {finding.code: finding.evidence for finding in outcome.findings}
        if present.keys() != told.keys():
            changes[minute] = present
        history, told = outcome.history, present
    return changes


def with_free(gibibytes: float) -> Facts:
    return facts(data_disk=replace(DISK, available=int(gibibytes * GIBIBYTE)))


def with_reading(**changes: object) -> Facts:
    own = gained({}, {})[1]
    return facts(vitals=(replace(own, reading=replace(own.reading, **changes)),))


@pytest.mark.parametrize("step", [5, 60, 6 * 60, DAY], ids=lambda step: f"every {step} min")
def test_a_disk_that_fills_over_three_days_gets_one_alert_at_least_a_day_before(step: int) -> None:
    noise = random.Random(step)
    told = alerts(lambda at: with_free(60 - 20 * (at - at % step) / DAY + noise.random() / 10), range(0, 3 * DAY, 15))
    ((minute, troubles),) = told.items()
    assert minute <= 2 * DAY
    assert "at this rate it will be full in about" in troubles["disk-low"]


def test_a_quota_that_fills_steadily_is_told_with_its_time() -> None:
    told = alerts(lambda at: with_reading(quota_bytes=2 * DAY << 20, database_bytes=at << 20), range(0, DAY, 30))
    ((_, troubles),) = told.items()
    assert troubles["quota-forecast"].endswith("on 22 Nov 18:30 UTC")


@pytest.mark.parametrize(
    "free",
    [lambda at: 60 - 40 * (at > DAY), lambda at: 60 - 5 * (at % DAY) / DAY, lambda at: 60 - at / DAY],
    ids=["one large file", "a log that is rotated", "slow growth"],
)
def test_the_ordinary_life_of_a_disk_is_silent(free: Callable[[int], float]) -> None:
    assert alerts(lambda at: with_free(free(at)), range(0, 3 * DAY, 20)) == {}


def test_a_disk_at_the_limit_gets_one_alert_which_ends_as_soon_as_there_is_room() -> None:
    assert list(alerts(lambda at: with_free(50 if at >= 100 else 9.9 + at % 10 / 25), range(0, 200, 5))) == [0, 100]


@pytest.mark.parametrize("free", [(50, 5, 50), (50, 9.9, 10.4, 10.8, 11.2)], ids=["at once", "in small steps"])
def test_an_alert_about_room_ends_however_soon_and_slowly_room_is_made(free: tuple[float, ...]) -> None:
    assert list(alerts(lambda at: with_free(free[at]), range(len(free)))) == [1, len(free) - 1]


def test_the_sandbox_of_the_unit_is_no_read_only_disk() -> None:
    assert alerts(lambda at: TRIGGERS["disk-read-only"](), range(0, 60, 5)) == {}


@pytest.mark.parametrize(
    "code", ["quota-low", "alarm-nospace", "inodes-low", "certificate-expires-soon", "etcd-crashes"]
)
def test_what_announces_an_outage_is_told_at_once(code: str) -> None:
    assert code in alerts(lambda at: TRIGGERS[code](), [0])[0]


@pytest.mark.parametrize(("away", "expected"), [(0, []), (11, []), (30, [15, 30])])
def test_a_member_is_missed_only_if_the_others_miss_it_for_longer_than_a_reboot(away: int, expected: list[int]) -> None:
    def world(minute: int) -> Facts:
        listed = live([health()], (member(2), member(3, name="cp3")))
        return replace(with_reading(connected=() if minute < away else ("3",)), live=listed)

    assert list(alerts(world, range(0, 60, 5))) == expected


@pytest.mark.parametrize(
    ("cluster", "evidence"),
    [
        (0xAB, "an etcd from a different cluster (ab) is responding at its address"),
        (None, "the member cannot be reached from this host or from the other members"),
    ],
)
def test_a_member_whose_host_has_founded_another_cluster_is_not_called_silent(
    cluster: int | None, evidence: str
) -> None:
    address = "https://10.0.0.3:2379"
    healths = [health()]
    if cluster is not None:
        healths.append(health(address, header=status().header._replace(cluster_id=cluster, member_id=9)))
    listed = live(healths, (member(2), replace(member(3, name="cp3"), client_urls=(address,))))
    world = replace(with_reading(connected=()), live=listed)
    assert alerts(lambda _: world, range(0, 20, 5)) == {15: {"member-unreachable": evidence}}


def test_an_alarm_does_not_end_because_etcd_stops_answering() -> None:
    silent = facts(live=live([replace(health(), status=None, problem=errors.DeadlineExceeded("no answer"))]))
    told = alerts(lambda at: silent if at else TRIGGERS["alarm-nospace"](), range(0, 30, 5))
    assert {at: sorted(codes) for at, codes in told.items()} == {
        0: ["alarm-nospace"],
        20: ["alarm-nospace", "member-unreachable"],
    }


@pytest.mark.parametrize(("lasts", "expected"), [(1, []), (20, [5, 20])])
def test_one_stall_wakes_nobody(lasts: int, expected: list[int]) -> None:
    assert list(alerts(lambda at: TRIGGERS["slow-disk"]() if at < lasts else facts(), range(0, 40, 5))) == expected


def test_advice_with_another_program_survives_the_file_of_an_alert() -> None:
    """A file that cannot be read back counts as "nothing was sent", so each run would repeat the alert."""
    remedy = advice("run `sudo kubeadm certs renew all`")
    assert decode_advice(json.loads(json.dumps(encode_advice(remedy)))) == remedy


def sampled(counters: Callable[[int], Counters], minutes: range) -> tuple[Sample, ...]:
    samples: tuple[Sample, ...] = ()
    for minute in minutes:
        reading = Reading(time=TIME + 60 * minute, started=TIME - MONTH, counters=counters(minute))
        samples = with_sample(samples, Sample(time=reading.time, readings={"1": reading}))
    return samples


def test_the_history_dates_the_stall_of_last_night_and_its_backup() -> None:
    after = Counters(syncs=900, syncs_over_1s=2, snapshots=1)
    samples = sampled(lambda at: after if at > -500 else Counters(), range(-600, 1, 5))
    (own,) = gained({})
    (found,) = diagnose_causes([replace(own, periods=tuple(periods_of(samples, "1", samples[-1].readings["1"])))])
    assert found.evidence == "etcd stalled between 10:10 and 10:15 UTC; a backup of cp1 was running at the time"


def test_the_history_stays_small_even_if_etcd_always_stalls() -> None:
    samples = sampled(lambda at: Counters(syncs_over_1s=at), range(0, 1000, 5))
    assert (len(samples), samples[0].time) == (MOST_SAMPLES, TIME)


def fields_of(value: object, path: str = "") -> Iterable[tuple[str, object]]:
    if isinstance(value, dict | list):
        for name, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from fields_of(inner, f"{path}/{name}")
    else:
        yield path, value


def test_without_metrics_a_silent_member_is_pending_at_once_and_told_later() -> None:
    url = "https://10.0.0.3:2379"
    silent = replace(health(url), status=None, problem=errors.DeadlineExceeded("no answer"))
    world = facts(live=live([health(), silent], (member(2), replace(member(3, name="cp3"), client_urls=(url,)))))
    assert [finding.subject for finding in judge(world, WatchHistory(), HashHistory()).pending] == ["member cp3"]
    assert list(alerts(lambda at: world, range(0, 30, 5))) == [15]


def test_an_etcd_that_refuses_our_certificate_is_not_called_healthy() -> None:
    assert list(alerts(lambda at: TRIGGERS["credentials-refused"](), range(0, 30, 5))) == [15]


def test_the_stored_history_stays_readable_and_a_damaged_one_is_empty(tmp_path: Path) -> None:
    written = json.dumps(to_json(read_history(GOLDEN)))
    assert set(fields_of(json.loads(GOLDEN.read_text()))) <= set(fields_of(json.loads(written)))
    for damaged in ("", "[]", '{"samples": [{}]}', GOLDEN.read_text()[:99]):
        (tmp_path / "file").write_text(damaged)
        assert read_history(tmp_path / "file") == WatchHistory()
