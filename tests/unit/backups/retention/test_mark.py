"""What an applied plan leaves is the keep-set of a reference that was written from the rules alone, whatever the calendar does."""

from calendar import monthrange
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta, tzinfo
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from backstay import errors
from backstay.backups.retention.mark import apply, undelete
from backstay.backups.retention.plan import Plan, make_plan
from backstay.backups.retention.sweep import ClusterPolicy, sweep
from backstay.errors import BackstayError
from backstay.policy.retention.guards import Guard
from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.retention.holds import put_hold, read_holds
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster

LENGTHS = {"m": 60, "h": 3600, "d": 86400, "w": 604800, "mo": 31 * 86400, "y": 366 * 86400}


def reference(
    times: Sequence[datetime], now: datetime, rules: Sequence[tuple[int, str, timedelta]], all_within: timedelta,
    least: int, span: timedelta, zone: tzinfo,
) -> set[int]:  # fmt: skip
    """The places of the points of one lineage that stay, computed without the code under test; `times` never go back."""
    future = {place for place, time in enumerate(times) if time > now}
    past = [place for place in range(len(times)) if place not in future]
    if not past:
        return future
    anchor = times[past[-1]]
    keep = set(past[-least:]) | future | {past[-1]}
    keep |= {place for place in past if anchor - times[place] <= all_within}
    for age, strict in ((all_within, True), (span, False)):  # the last before the window; the last older by the span
        older = [p for p in past if (anchor - times[p] > age if strict else anchor - times[p] >= age)]
        keep |= set(older[-1:])
    longest = max([all_within, *(within for _, _, within in rules)])
    if anchor - times[past[0]] < longest:
        keep.add(past[0])
    for count, unit, within in rules:
        last: dict[object, int] = {}
        for place in past:
            if anchor - times[place] < within:
                last[named(times[place], count, unit, zone)] = place
        keep |= set(last.values())
    return keep


def named(time: datetime, count: int, unit: str, zone: tzinfo) -> object:
    """The bucket of a time, by the names that a calendar gives it; only counts of 1 beyond hours."""
    civil = time.astimezone(zone)
    if unit in "mh":
        return int(time.timestamp()) // (count * LENGTHS[unit])
    return {
        "d": civil.date(),
        "w": civil.isocalendar()[:2],
        "mo": (civil.year, civil.month),
        "y": civil.year,
    }[unit]


class DatedRepository(MaintainedRepository):
    """Points of the times that are given."""

    def __init__(self, times: Sequence[datetime], directory: Path) -> None:
        super().__init__(plaintext=True, spill=directory)
        cluster = Cluster()
        for number, time in enumerate(times):
            cluster.put(b"a", b"%d" % number)
            self.now = time
            memory = self.commit(cluster).memory
            self.memory = memory

    def plan(self, policy: Policy, now: datetime, *, allowed: Sequence[Guard] = tuple(Guard)) -> Plan:
        repository = self.repository()
        return make_plan(
            repository, read_catalogue(repository), [], read_holds(repository), policy,
            now=now, readable=lambda _: None, allowed=allowed,
        )  # fmt: skip


RULES = st.lists(
    st.tuples(st.sampled_from(["15m", "1h", "6h", "1d", "1w", "1mo", "1y"]), st.sampled_from(["6h", "3d", "5w", "4mo", "2y"])),
    min_size=1, max_size=3,
)  # fmt: skip
ZONES = st.sampled_from(["UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"])
BEGINS = st.sampled_from(
    [
        datetime(2024, 2, 27, 22, tzinfo=UTC),  # a leap day
        datetime(2026, 3, 28, 20, tzinfo=UTC),  # clocks go forward in Europe
        datetime(2026, 10, 24, 20, tzinfo=UTC),  # and back
        datetime(2026, 12, 30, 1, tzinfo=UTC),  # a week of two years
    ]
)
STEPS = st.lists(st.sampled_from([0.1, 0.25, 0.5, 1, 1, 6, 24, 24, 170, 800]), min_size=1, max_size=11)
LEAP_DAY = datetime(2024, 2, 27, tzinfo=UTC)
assert monthrange(2024, 2)[1] == 29


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(
    begin=BEGINS, steps=STEPS, rules=RULES, zone=ZONES,
    hours=st.integers(0, 80), least=st.integers(1, 3), after=st.integers(-30, 60),
)  # fmt: skip
@example(begin=LEAP_DAY, steps=[24.0] * 6, rules=[("1mo", "2y")], zone="UTC", hours=0, least=1, after=0)
def test_an_applied_plan_keeps_the_same_backups_as_the_reference(
    begin: datetime, steps: list[float], rules: list[tuple[str, str]], zone: str, hours: int, least: int, after: int,
    tmp_path_factory: pytest.TempPathFactory,
) -> None:  # fmt: skip
    times = [begin]
    for step in steps:
        times.append(times[-1] + timedelta(hours=step))
    # `after` may be negative: then the newest points claim to be from the future.
    now = times[-1] + timedelta(hours=after)
    span = timedelta(hours=24)
    policy = Policy(
        tuple(Rule(Period.parse(every), Period.parse(within)) for every, within in rules),
        timedelta(hours=hours), least, span, timedelta(0), ZoneInfo(zone),
    )  # fmt: skip
    repo = DatedRepository(times, tmp_path_factory.mktemp("dated"))
    before = [each.id for each in repo.catalogue().points]
    said = [(int(every.rstrip("mhdwoy")), every.lstrip("0123456789"), _length(within)) for every, within in rules]
    kept = reference(times, now, said, timedelta(hours=hours), least, span, ZoneInfo(zone))
    applied = apply(repo.repository(), repo.plan(policy, now), repo.writer, now=now)
    left = {each.id for each in repo.catalogue().points}
    assert left == {before[place] for place in kept}
    assert set(applied.points) == set(before) - left
    assert {each.id for each in repo.catalogue().expired} == set(before) - left
    assert not repo.plan(policy, now).decision.drop
    repo.now = max(times[-1], now) + timedelta(hours=25)
    assert set(repo.sweep().points) == set(before) - left
    assert {each.id for each in repo.catalogue().points} == left


def _length(text: str) -> timedelta:
    return timedelta(seconds=int(text.rstrip("mhdwoy")) * LENGTHS[text.lstrip("0123456789")])


EVERY_HOUR = [datetime(2026, 11, 1, tzinfo=UTC) + timedelta(hours=6 * number) for number in range(12)]
DAILY = Policy((Rule.parse("1d:30d"),), timedelta(0), 1, timedelta(0), timedelta(0))
LATER = EVERY_HOUR[-1] + timedelta(days=3)


def test_a_plan_that_a_guard_refuses_marks_nothing(tmp_path: Path) -> None:
    repo = DatedRepository(EVERY_HOUR, tmp_path)
    plan = repo.plan(DAILY, LATER, allowed=())
    assert plan.refused
    with pytest.raises(BackstayError) as raised:
        apply(repo.repository(), plan, repo.writer, now=LATER)
    assert isinstance(raised.value, errors.RetentionRefused)
    assert len(repo.catalogue().points) == len(EVERY_HOUR)


def test_a_plan_from_before_other_maintenance_is_not_applied(tmp_path: Path) -> None:
    repo = DatedRepository(EVERY_HOUR, tmp_path)
    plan = repo.plan(DAILY, LATER)
    repo.expire(repo.catalogue().points[:1])
    with pytest.raises(BackstayError) as raised:
        apply(repo.repository(), plan, repo.writer, now=LATER)
    assert isinstance(raised.value, errors.RetentionChanged)
    assert len(repo.catalogue().expired) == 1


def test_a_promise_that_became_shorter_is_noticed_by_the_last_mark(tmp_path: Path) -> None:
    repo = DatedRepository(EVERY_HOUR, tmp_path)
    apply(repo.repository(), repo.plan(DAILY, LATER), repo.writer, now=LATER)
    shorter = Policy((Rule.parse("1d:1d"),), timedelta(0), 1, timedelta(0), timedelta(0))
    assert Guard.WINDOW_REDUCED in repo.plan(shorter, LATER).guards


def test_a_gradual_plan_takes_the_oldest_fifth_or_three(tmp_path: Path) -> None:
    repo = DatedRepository(EVERY_HOUR, tmp_path)
    repository, others = repo.repository(), [each for each in Guard if each is not Guard.MANY_POINTS]
    plan = make_plan(
        repository, read_catalogue(repository), [], [], DAILY,
        now=LATER, readable=lambda _: None, allowed=others, gradual=True,
    )  # fmt: skip
    whole = repo.plan(DAILY, LATER)
    assert not plan.refused
    assert plan.decision.drop == whole.decision.drop[: len(plan.decision.drop)]
    assert len(plan.decision.drop) == 3 < len(whole.decision.drop)


def test_a_hold_that_comes_after_the_mark_keeps_a_point_from_the_sweep(tmp_path: Path) -> None:
    repo = DatedRepository(EVERY_HOUR, tmp_path)
    first = repo.catalogue().points[0]
    repo.expire([first])
    put_hold(repo.repository(), [first], "evidence", None, repo.writer, now=repo.now, entropy=repo.entropy)
    repo.pass_time(days=3)
    assert not repo.sweep().points
    assert [each.id for each in repo.catalogue().expired] == [first.id]
    undelete(repo.repository(), repo.catalogue(), [first], "evidence", repo.writer, now=repo.now)
    assert repo.catalogue().points[0].id == first.id


def test_a_stolen_agents_key_cannot_let_the_maintainer_delete_what_the_policy_keeps(tmp_path: Path) -> None:
    repo = DatedRepository(EVERY_HOUR, tmp_path)
    wanted = {each.id for each in repo.plan(DAILY, LATER).decision.keep}
    repo.expire(repo.catalogue().points)
    repo.pass_time(days=3)
    with pytest.raises(BackstayError) as raised:
        sweep(repo.repository(), repo.writer, clock=repo.clock)
    assert isinstance(raised.value, errors.RetentionRefused)
    swept = sweep(repo.repository(), repo.writer, clock=repo.clock, policies=[ClusterPolicy(DAILY, "prod")])
    assert swept.points
    assert {each.id for each in repo.catalogue().expired} == wanted
    assert (
        sweep(repo.repository(), repo.writer, clock=repo.clock, policies=[ClusterPolicy(DAILY, "other")]).points == ()
    )
    undelete(repo.repository(), repo.catalogue(), repo.catalogue().expired, "stolen", repo.writer, now=repo.now)
    assert {each.id for each in repo.catalogue().points} == wanted


CLUSTERS = ("prod", "lab", "edge")
POLICIES = st.builds(
    lambda rule, least: Policy((Rule.parse(rule),), timedelta(0), least, timedelta(0), timedelta(0)),
    st.sampled_from(["1h:6h", "1d:3d", "1d:30d", "1w:1y"]),
    st.integers(1, 3),
)


@pytest.mark.extended
@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(
    backups=st.lists(
        st.tuples(st.sampled_from(CLUSTERS), st.sampled_from([-30, 1, 1, 24, 170])), min_size=6, max_size=14
    ),
    policies=st.dictionaries(st.sampled_from(CLUSTERS), POLICIES, min_size=1),
)
def test_whatever_is_marked_each_cluster_keeps_what_its_own_policy_keeps(
    backups: list[tuple[str, int]], policies: dict[str, Policy], tmp_path_factory: pytest.TempPathFactory
) -> None:
    """Each backup comes some hours after the last one; a wrong clock goes back. A cluster without a policy keeps everything."""
    repo = DatedRepository([], tmp_path_factory.mktemp("shared"))
    clusters, memories, latest = {name: Cluster() for name in CLUSTERS}, {}, repo.now
    for number, (name, hours) in enumerate(backups):
        repo.pass_time(hours=hours)
        clusters[name].put(name.encode(), b"%d" % number)
        repo.cluster, repo.memory, latest = name, memories.get(name), max(latest, repo.now)
        memories[name] = repo.commit(clusters[name]).memory
    points, later = repo.catalogue().points, latest + timedelta(days=3)
    repo.now = latest
    repo.release(points)
    wanted = {point.id for point in points if point.cluster not in policies}
    for name, policy in policies.items():
        wanted |= {point.id for point in repo.plan(policy, later).decision.keep if point.cluster == name}

    repo.expire(points)
    repo.now = later
    own = [ClusterPolicy(policy, name) for name, policy in policies.items()]
    swept = sweep(repo.repository(), repo.writer, clock=repo.clock, policies=own)

    assert set(swept.points) == {point.id for point in points} - wanted
    assert {point.id for point in repo.recallable()} == wanted
