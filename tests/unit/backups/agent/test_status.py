"""How a cluster stands: every departure from the promise is named, and the worst is the exit status."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from backstay import errors
from backstay.backups.agent.destination import CopyState, Verified
from backstay.backups.agent.objectives import promised
from backstay.backups.agent.status import ClusterStatus, judge
from backstay.backups.agent.status_facts import CopyStatus
from backstay.errors import ExitStatus
from backstay.policy.three_two_one import CopyStorage
from backstay.policy.tiers import BUILT_IN
from tests.support.backups.copy_states import sample_state

NOW = datetime(2026, 11, 27, 18, 30, tzinfo=UTC)
MINUTE = timedelta(minutes=1)
PROMISE = promised("prod", "fra", BUILT_IN["critical"])
VERIFIED = Verified("a-1", "intact", NOW - 60 * MINUTE, "backstay 1")
REBUILT = Verified("a-1", "rebuilt", NOW - 60 * MINUTE, "backstay 1", 40.0)
GOOD = sample_state("a-9", NOW - 3 * MINUTE, VERIFIED, REBUILT)
PLACES = {
    "near": CopyStorage("storage", "fra", object_store=False, plain=False),
    "far": CopyStorage("s3", "ams", object_store=True, plain=False),
    "files": CopyStorage("host", "fra", object_store=False, plain=True),
}


def status_of(**states: CopyState | errors.BackstayError) -> ClusterStatus:
    """All copies good, but for those that are given."""
    copies = []
    for name, place in PLACES.items():
        found = states.get(name, GOOD)
        failure, state = (found, None) if isinstance(found, errors.BackstayError) else (None, found)
        copies.append(CopyStatus(name, "repository", f"/srv/{name}", place, state, failure))
    return judge("prod", PROMISE, copies, NOW)


def codes(found: ClusterStatus) -> list[str]:
    return [each.code for each in found.findings]


def test_every_promise_kept_says_nothing() -> None:
    found = status_of()
    assert (found.findings, found.missing, found.exit_status) == ((), (), ExitStatus.OK)
    assert found.lost_now == 3 * MINUTE


DOWN = errors.StorageUnreachable("it is down")
FORGED = errors.SignatureWrong("it is forged")


@pytest.mark.parametrize(
    ("state", "code", "status"),
    [
        (DOWN, "copy-unreachable", ExitStatus.WARNINGS),
        (FORGED, "copy-tampered", ExitStatus.TAMPERED),
        (replace(GOOD, newest=NOW - 30 * MINUTE), "copy-behind", ExitStatus.WARNINGS),
        (replace(GOOD, newest=None), "copy-behind", ExitStatus.WARNINGS),
        (replace(GOOD, verified=None), "verification-old", ExitStatus.WARNINGS),
        (
            replace(GOOD, verified=replace(VERIFIED, time=NOW - timedelta(days=31))),
            "verification-old",
            ExitStatus.WARNINGS,
        ),
        (
            replace(GOOD, failed=replace(VERIFIED, level="listed")),
            "verification-failed",
            ExitStatus.VERIFICATION_FAILED,
        ),
    ],
)
def test_one_copy_that_departs_is_named(state: CopyState | errors.BackstayError, code: str, status: ExitStatus) -> None:
    found = status_of(far=state)
    assert code in codes(found)
    assert found.exit_status is status
    lost = code in ("copy-unreachable", "copy-tampered", "copy-behind")
    assert ("a copy in an object store" in found.missing) is lost


def test_a_breach_is_reported_as_one() -> None:
    old = replace(GOOD, newest=NOW - 16 * MINUTE)
    found = status_of(near=old, far=old, files=old)
    assert (codes(found), found.exit_status) == (["rpo-breached"], ExitStatus.NOT_RESTORABLE)
    assert "16 min of writes are at risk; the RPO is 15 min" in found.findings[0].evidence
    assert status_of(near=old, far=old).exit_status is ExitStatus.WARNINGS  # one copy is fresh


def test_a_restore_that_takes_too_long_is_a_breach_and_a_newer_proof_counts() -> None:
    slow = replace(GOOD, rebuilt=replace(REBUILT, seconds=301.0, time=NOW))
    assert codes(status_of(far=slow)) == ["rto-breached"]
    assert status_of(far=slow).exit_status is ExitStatus.NOT_RESTORABLE
    never = replace(GOOD, rebuilt=None)
    assert codes(status_of(near=never, far=never, files=never)) == ["rto-unmeasured"]


def test_two_copies_that_are_up_to_date_are_healthy_and_the_rest_is_advice() -> None:
    new = replace(GOOD, rebuilt=None, oldest=NOW - timedelta(days=1))
    two = [CopyStatus(name, "repository", f"/srv/{name}", PLACES["near"], new) for name in ("near", "shelf")]
    found = judge("prod", PROMISE, two, NOW)
    assert (codes(found), found.exit_status) == (["rto-unmeasured", "copies-missing"], ExitStatus.OK)
    assert judge("prod", PROMISE, two[:1], NOW).exit_status is ExitStatus.OK, "backstay.toml promises no second one"
    assert judge("prod", replace(PROMISE, is_own_tier=True), two, NOW).exit_status is ExitStatus.WARNINGS
    old = [replace(each, state=replace(new, oldest=NOW - timedelta(days=31))) for each in two]
    assert judge("prod", PROMISE, old, NOW).exit_status is ExitStatus.WARNINGS


def test_status_without_backups_and_without_an_agent() -> None:
    nothing = sample_state("", None, None, None)
    empty = status_of(near=nothing, far=nothing, files=nothing)
    assert "nothing-saved" in codes(empty)
    assert (empty.exit_status, empty.lost_now) == (ExitStatus.NOT_RESTORABLE, None)
    assert status_of(near=DOWN, far=DOWN, files=DOWN).exit_status is ExitStatus.STORAGE
    assert status_of(near=DOWN, far=FORGED, files=DOWN).exit_status is ExitStatus.TAMPERED


def test_without_a_tier_only_existing_backups_are_judged() -> None:
    copy = CopyStatus("near", "repository", "/srv", PLACES["near"], replace(GOOD, newest=NOW - timedelta(days=9)))
    assert judge("prod", None, [copy], NOW).exit_status is ExitStatus.OK
