"""Who maintains: without roles every writer, with them those that the trust names, and what was done before stays."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.crypto.signing import SigningKey
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.jobs.automation.repository_copy import RepositoryCopy, Tools
from backstay.jobs.backup.state import WriterState
from backstay.jobs.retention.sweep import sweep
from backstay.policy.copies import CopyPlace
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository import names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.continuing import BaseRule
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import put_hold, read_holds, release_hold
from backstay.repository.trust.changing import put_trust, with_maintainers
from backstay.repository.trust.documents import TrustedWriter
from backstay.telemetry import SilentProgress
from tests.support.backing_up import Cluster, small_history
from tests.support.forging import FORGERIES, Forger
from tests.support.retaining import Maintained

MAINTAINER = SigningKey(b"\3" * 32)
POINTS = 6


@pytest.fixture
def place(tmp_path: Path) -> Maintained:
    """Points of an agent that has maintained too, until a maintainer was named."""
    place, cluster = Maintained(spill=tmp_path), Cluster()
    for number in range(POINTS + 1):
        cluster.put(b"a", b"%d" % number)
        place.back_up(cluster, rule=BaseRule(timedelta(days=900), 1e9))
    place.expire(place.catalogue().points[1:2])
    assert place.merge().rows == 1
    place.pass_time(days=2)
    assert place.sweep().removed
    repository = place.opened()
    writers = (*repository.trust.writers, TrustedWriter(MAINTAINER.public, "maintainer"))
    put_trust(
        repository, place.root, now=place.now,
        writers=with_maintainers(read_catalogue(repository), writers, {MAINTAINER.public}),
    )  # fmt: skip
    return place


def test_a_document_with_roles_has_a_format_of_its_own_and_one_without_them_stays_as_it_was(place: Maintained) -> None:
    def document(number: int) -> dict[str, object]:
        fields: dict[str, object] = json.loads(b"".join(place.store.get(names.trust(number))).split(b"\n")[0])
        return fields

    assert [document(number)["format"] for number in (1, 2)] == [1, 2]
    assert "only_backs_up" not in json.dumps(document(1))
    assert [each.maintains for each in place.opened().trust.writers] == [False, True]


@pytest.mark.parametrize("kind", sorted(FORGERIES.keys() - {"backup"}))
def test_maintenance_signed_with_an_agents_key_counts_for_nothing(place: Maintained, kind: str) -> None:
    points = place.catalogue().points
    assert len(points) == POINTS
    FORGERIES[kind](Forger(place, place.writer), points)
    assert [each.id for each in place.catalogue().points] == [each.id for each in points]
    assert not place.catalogue().expired
    assert place.assert_all_restore() == POINTS
    cluster = Cluster()
    for number in range(30):
        cluster.put(b"a", b"%d" % number)
    place.back_up(cluster)
    assert place.assert_all_restore() == POINTS + 1


def test_an_agent_is_refused_with_the_names_of_the_maintainers(place: Maintained) -> None:
    hold = put_hold(
        place.opened(), place.catalogue().points, "why", None, place.writer, now=place.now, entropy=place.entropy
    )
    for attempt in (place.merge, place.sweep):
        with pytest.raises(BackstayError) as raised:
            attempt()
        assert raised.value.kind is errors.SIGNING_KEY_INVALID
        assert "maintainer" in raised.value.why
    with pytest.raises(BackstayError) as raised:
        release_hold(place.opened(), hold, "x", place.writer, now=place.now, entropy=place.entropy)
    assert raised.value.kind is errors.SIGNING_KEY_INVALID
    Forger(place, place.writer).release([hold.id])
    assert read_holds(place.opened())[0].release is None
    release_hold(place.opened(), hold, "x", MAINTAINER, now=place.now, entropy=place.entropy)
    assert read_holds(place.opened())[0].release is not None
    assert sweep(place.opened(), MAINTAINER, clock=place.clock).points == ()


def test_with_roles_the_maintainer_marks_and_an_agent_only_verifies(place: Maintained, tmp_path: Path) -> None:
    policy = Policy((Rule.parse("1d:2d"),), timedelta(days=1), 1, timedelta(0), timedelta(0))
    place.pass_time(days=5)
    cluster = Cluster()
    for number in range(30):
        cluster.put(b"a", b"%d" % number)
    place.back_up(cluster)

    def copy_of(key: SigningKey, *, readable: bool) -> RepositoryCopy:
        @contextmanager
        def opened() -> Iterator[Repository]:
            yield place.opened(readable=readable)

        tools = Tools(place.clock, place.entropy, tmp_path, SilentProgress())
        return RepositoryCopy(
            "near", CopyPlace("", "", object_store=False, plain=False), "prod", policy, timedelta(days=30), opened,
            lambda repository: WriterState(tmp_path / key.public[:8], repository.id, LocalDisk(), key), tools,
        )  # fmt: skip

    with copy_of(place.writer, readable=False).open() as agent:
        care = agent.care(place.now, None)
    assert (care.verified, care.removed, care.points) == (POINTS + 1, 0, POINTS + 1)
    assert not place.catalogue().expired
    with copy_of(MAINTAINER, readable=True).open_for_maintenance() as maintainer:
        maintainer.maintain(place.now, rebuild=False, within=timedelta(days=30))
    assert place.catalogue().expired
    assert {each.writer for each in place.catalogue().lineages[0].manifests[-1:]} == {MAINTAINER.public}


def test_a_backup_only_role_from_the_start_never_counts_as_maintainer() -> None:
    place = Maintained()
    agent, maintainer = place.repository().trust.writers[0], TrustedWriter(MAINTAINER.public, "maintainer")
    at_first = with_maintainers(place.catalogue(), (agent, maintainer), {maintainer.key})
    point = place.back_up(small_history()).manifest
    later = with_maintainers(place.catalogue(), at_first, {maintainer.key})
    assert later == at_first
    assert not later[0].is_authorized(point.lineage, point.sequence, is_maintenance=True)
