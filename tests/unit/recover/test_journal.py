"""The journal of a recovery survives what kills its writer, and only one recovery of a host is at work."""

import fcntl
import re
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.host import LocalHost
from backstay.recover import RecoverOptions, RecoverPlan, StandByPlan, gather_host, journal, plan_stand_by
from backstay.recover.bootstrap.plan import OtherHost
from backstay.recover.host.plan import ID_FORMAT, HostPlan
from backstay.recover.journal import RecoveryJournal
from backstay.recover.lock import ADMINISTRATOR, exclusive
from backstay.recover.states import Event, Task
from backstay.runtime.clock import SystemClock
from backstay.text.typed_json import from_json, to_json
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import ControlPlane
from tests.support.incidents.recoveries import plan_on, recovery_on
from tests.support.samples import golden

DISK, CLOCK = LocalDisk(), SystemClock()


@pytest.fixture
def plan(newest_peer: Peer, tmp_path: Path) -> RecoverPlan:
    snapshot = tmp_path / "etcd.db"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    plane = ControlPlane(tmp_path / "host", newest_peer)
    return plan_on(LocalHost(plane.root), RecoverOptions(snapshot))


@pytest.fixture
def written(plan: RecoverPlan) -> RecoveryJournal:
    with exclusive(LocalHost(plan.host_root), DISK) as directory:
        return journal.create(directory, plan, DISK, CLOCK)


def again(plan: RecoverPlan) -> RecoveryJournal:
    found = journal.newest(plan.host_root / journal.DIRECTORY.lstrip("/"), DISK, CLOCK)
    assert found is not None
    return found


def test_a_plan_comes_back_from_the_journal_as_it_was(plan: RecoverPlan) -> None:
    assert from_json(RecoverPlan, to_json(plan)) == plan


def test_another_process_can_read_the_journal(plan: RecoverPlan, written: RecoveryJournal) -> None:
    written.add("began", step="stop")
    written.add("done", step="stop", seconds=1.5, result={"kept": []})
    written.add("began", step="restore")
    found = again(plan)
    assert found.plan == plan
    assert found.result("stop") == {"kept": []}
    assert found.has_begun("restore")
    assert found.result("restore") is None
    assert found.seconds() == {"stop": 1.5}


@pytest.mark.slow
def test_a_line_that_was_being_written_never_happened(plan: RecoverPlan, written: RecoveryJournal) -> None:
    written.add("began", step="stop")
    whole = written.path.read_bytes()
    written.add("done", step="stop", seconds=0.0, result={})
    line = written.path.read_bytes()[len(whole) :]
    for length in range(len(line)):
        written.path.write_bytes(whole + line[:length])
        found = again(plan)
        assert found.result("stop") is None
        found.add("began", step="check")
        assert again(plan).has_begun("check")


@pytest.mark.parametrize("letter", ["\u2028", "\x85", "\x1e", "\udcff"], ids=ascii)
def test_odd_characters_in_messages_leave_the_journal_readable(
    letter: str, plan: RecoverPlan, written: RecoveryJournal
) -> None:
    """They come from paths, from keys that were lost, and from what programs say; some end a line for Python."""
    written.add("failed", step="stop", why=f"a{letter}b")
    written.add("began", step="check")
    assert again(plan).has_begun("check")


def test_an_invalid_journal_is_named(plan: RecoverPlan, written: RecoveryJournal) -> None:
    written.path.write_text('{"kind": "plan", "at": "now"}\n')
    with pytest.raises(BackstayError) as refused:
        again(plan)
    assert isinstance(refused.value, errors.FormatInvalid)
    assert refused.value.where == str(written.path)


def test_two_recoveries_are_never_at_work_together(plan: RecoverPlan) -> None:
    host = LocalHost(plan.host_root)
    with exclusive(host, DISK), pytest.raises(BackstayError) as refused, exclusive(host, DISK):
        pass
    assert isinstance(refused.value, errors.RecoveryUnfinished)
    with exclusive(host, DISK):
        pass


def test_a_plan_from_before_another_recovery_is_not_carried_out(plan: RecoverPlan, written: RecoveryJournal) -> None:
    """Two people plan at once; the second confirms when the first has brought the control plane back."""
    written.add("finished", report={})
    with pytest.raises(BackstayError) as refused:
        recovery_on(LocalHost(plan.host_root)).begin(plan)
    assert isinstance(refused.value, errors.RecoveryOvertaken)


def test_a_recovery_whose_journal_was_not_yet_on_disk_overtakes_a_plan_too(plan: RecoverPlan) -> None:
    """The second person began to plan after the first line of the journal got its time, but before the disk had stored it."""
    host = LocalHost(plan.host_root)
    with exclusive(host, DISK) as directory:
        first = journal.create(directory, replace(plan, id="20200101T000000Z"), DISK, CLOCK)
        second = replace(plan, began=(first.began + timedelta(microseconds=1)).isoformat())
        first.add("began", step="check")
        first.add("finished", report={})
    with pytest.raises(BackstayError) as refused:
        recovery_on(host).begin(second)
    assert isinstance(refused.value, errors.RecoveryOvertaken)


def test_two_plans_of_one_host_never_share_a_second(plan: RecoverPlan) -> None:
    """A plan is named after the second in which it is made."""
    host = LocalHost(plan.host_root)
    earlier = replace(plan, id=CLOCK.now().strftime(ID_FORMAT))
    with exclusive(host, DISK) as directory:
        journal.create(directory, earlier, DISK, CLOCK)
    assert recovery_on(host).moment().strftime(ID_FORMAT) > earlier.id


def test_a_recovery_from_when_the_clock_was_wrong_keeps_no_later_one_away(plan: RecoverPlan) -> None:
    """It was newer than all others for as long as the clock had been ahead."""
    host = LocalHost(plan.host_root)
    began = "2099-01-01T00:00:00+00:00"
    with exclusive(host, DISK) as directory:
        ahead = journal.create(directory, replace(plan, id="20990101T000000Z", began=began), DISK, CLOCK)
        ahead.add("finished", report={})
    ahead.path.write_text(re.sub(r'"at":"[^"]*"', f'"at":"{began}"', ahead.path.read_text()))
    moment = recovery_on(host).moment()
    facts = gather_host(None, host, CLOCK, shall_start=False)
    assert recovery_on(host).stand_by(plan_stand_by(facts, moment, host.root, None)).host == plan.cluster_name
    assert recovery_on(host).stands_by()


def test_a_host_that_stood_by_twice_and_started_again_stands_by_no_more(plan: RecoverPlan) -> None:
    host = LocalHost(plan.host_root)
    fields = {name: getattr(plan, name) for name in HostPlan.__dataclass_fields__}
    with exclusive(host, DISK) as directory:
        for name in ("20260101T000000Z", "20260101T000001Z"):
            last = journal.create(directory, StandByPlan(**{**fields, "id": name}), DISK, CLOCK, Task.STAND_BY)
            last.add("finished", report={})
    assert recovery_on(host).stands_by()
    last.add("started-again")
    assert not recovery_on(host).stands_by()
    assert recovery_on(host).stopped() is None


def test_a_recovered_host_on_standby_rolls_back_only_to_the_specified_state(plan: RecoverPlan) -> None:
    """`--rollback` right after `--stand-by` sounds like taking that back; the data from before the recovery may be months old."""
    host = LocalHost(plan.host_root)
    fields = {name: getattr(plan, name) for name in HostPlan.__dataclass_fields__}
    recovered = replace(plan, id="20260101T000000Z", others=(OtherHost("cp2", ""),))
    with exclusive(host, DISK) as directory:
        journal.create(directory, recovered, DISK, CLOCK).add("finished", report={})
        waits = StandByPlan(**{**fields, "id": "20260401T000000Z"})
        journal.create(directory, waits, DISK, CLOCK, Task.STAND_BY).add("finished", report={})
    with pytest.raises(BackstayError) as refused:
        recovery_on(host).rollback_loss()
    assert isinstance(refused.value, errors.RollbackRefused)
    assert "--resume" in refused.value.next_step
    assert f"--before {recovered.id}" in refused.value.next_step
    assert recovery_on(host).rollback_loss(recovered.id).id == recovered.id
    with pytest.raises(BackstayError) as unknown:
        recovery_on(host).rollback_loss("20250101T000000Z")
    assert isinstance(unknown.value, errors.RecoveryAbsent)


def test_resume_is_refused_during_a_rollback_also_after_standing_by(plan: RecoverPlan) -> None:
    """The old data is back already, and etcd would start on it as if it were the new one."""
    host = LocalHost(plan.host_root)
    fields = {name: getattr(plan, name) for name in HostPlan.__dataclass_fields__}
    with exclusive(host, DISK) as directory:
        below = journal.create(directory, replace(plan, id="20260101T000000Z"), DISK, CLOCK)
        below.add("rolling-back")
        waits = StandByPlan(**{**fields, "id": "20260401T000000Z"})
        journal.create(directory, waits, DISK, CLOCK, Task.STAND_BY).add("finished", report={})
    with pytest.raises(BackstayError) as refused:
        recovery_on(host).resume()
    assert isinstance(refused.value, errors.RecoveryUnfinished)
    assert "--rollback" in refused.value.next_step
    assert recovery_on(host).rollback_loss().id == below.plan.id


def test_a_recovery_that_has_not_ended_is_not_forgotten_when_the_host_has_stood_by(plan: RecoverPlan) -> None:
    """Taking back the standing by alone would start etcd on whatever is in place, an empty directory between two moves."""
    host = LocalHost(plan.host_root)
    fields = {name: getattr(plan, name) for name in HostPlan.__dataclass_fields__}
    with exclusive(host, DISK) as directory:
        below = journal.create(directory, replace(plan, id="20260101T000000Z"), DISK, CLOCK)
        below.add("began", step="exchange")
        waits = StandByPlan(**{**fields, "id": "20260401T000000Z"})
        journal.create(directory, waits, DISK, CLOCK, Task.STAND_BY).add("finished", report={})
    with pytest.raises(BackstayError) as refused:
        recovery_on(host).rollback_loss()
    assert isinstance(refused.value, errors.RollbackRefused)
    assert "`backstay recover --resume`" in refused.value.next_step
    assert recovery_on(host).rollback_loss(below.plan.id).id == below.plan.id


def test_an_interrupted_rollback_of_a_finished_recovery_must_end_first(
    plan: RecoverPlan, written: RecoveryJournal
) -> None:
    """The directories may be half exchanged, although the journal has the line `finished`."""
    host = LocalHost(plan.host_root)
    written.advance(Event.FINISH, report={})
    written.advance(Event.BEGIN_ROLLBACK)
    assert journal.option_to_finish(host, DISK, CLOCK) == "--rollback"
    for refused in (recovery_on(host).refuse_unfinished, recovery_on(host).resume):
        with pytest.raises(errors.RecoveryUnfinished, match="the rollback"):
            refused()
    with pytest.raises(KeyError):
        written.advance(Event.FINISH)


@pytest.mark.parametrize("change", [{"aside": None}, {"exchanges": [{}]}, {"given_up": "cp2"}, {"of_tomorrow": 1}])
def test_a_plan_of_another_form_is_refused_with_the_field(change: dict[str, object], plan: RecoverPlan) -> None:
    with pytest.raises(ValueError, match=next(iter(change))):
        from_json(RecoverPlan, to_json(plan) | change)


def test_no_recovery_or_repair_begins_while_a_command_for_all_hosts_is_connected(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    host = LocalHost(tmp_path)
    host.path(ADMINISTRATOR).parent.mkdir(parents=True)
    with host.path(ADMINISTRATOR).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(errors.RecoveryUnfinished), exclusive(host, DISK):
            pass
        with exclusive(host, DISK, has_driver=True):
            pass
        for option in ("--fix", "--undo"):
            assert (
                run(["doctor", option], {"BACKSTAY_HOST_ROOT": str(tmp_path)})
                == errors.RecoveryUnfinished.kind.exit_status
            )
            assert "another command with --hosts" in capsys.readouterr().err
