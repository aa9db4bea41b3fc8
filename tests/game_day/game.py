"""The course of one case: two ordinary days, the accidents with the visits of the administrator, and 40 more days."""

import contextlib
from datetime import timedelta
from pathlib import Path

from tests.game_day.accidents import Accidents
from tests.game_day.administrator import Administrator
from tests.game_day.backups import Backups
from tests.game_day.cases import Accident, Case
from tests.game_day.cluster import Cluster
from tests.game_day.firewall import Firewall
from tests.game_day.ledger import EMPTY
from tests.game_day.program import Program
from tests.game_day.referee import Referee
from tests.game_day.shell import Shell
from tests.support.faults.faulty_proxy import PASS, REFUSE, STALL
from tests.support.hosts.supervised_hosts import Host

_PAUSE_DAYS = (0, 31, 4, 5)
"""Before each of the final runs. The last two runs mark and delete what has expired."""
_LEAVE_ONE_HISTORY = ("destroyed-database", "torn-pages", "zeroed-page", "killed-run", "killed-recovery")
_DAMAGE_PAGES = ("torn-pages", "zeroed-page")
_LEAVE_ONE_UNTIL_WRITTEN = ("empty-disk", "lost-host", "lost-log")


def play(case: Case, program: Program, directory: Path) -> list[str]:
    """Returns the faults. The transcript is in `directory`/transcript.txt, also after an exception."""
    with contextlib.ExitStack() as opened:
        cluster = Cluster(case, directory, opened)
        try:
            return _Game(cluster, program, opened).play()
        finally:
            text = "\n".join(cluster.transcript).replace(f"{directory}/", "/")
            (directory / "transcript.txt").write_text(f"{text}\n")


class _Game:
    def __init__(self, cluster: Cluster, program: Program, opened: contextlib.ExitStack) -> None:
        self._cluster, self._case = cluster, cluster.case
        self._shell = Shell(cluster, program)
        self._backups = Backups(cluster, self._shell, opened)
        self._firewall = Firewall(cluster.hosts, opened) if self._case.firewall else None
        cluster.bootstrap()
        cluster.write(self._case.first_writes)
        self._accidents = Accidents(cluster, self._backups)
        self._referee = Referee(cluster, self._shell, self._backups, self._accidents.strays)
        self._statuses: list[int] = []
        self._is_ordinary = True
        """Whether all data so far belongs to one history."""
        self._is_over = False
        self._victims: list[Host] = []

    def play(self) -> list[str]:
        self._begin()
        if self._firewall is not None:
            self._close_firewall(self._firewall)
            if self._referee.faults:
                return self._referee.faults
        for number, accident in enumerate(self._case.accidents):
            if number == 1:
                self._shell.jump(timedelta(days=-self._case.clock_error_days))
            self._suffer(accident)
            if accident.is_noticed:
                self._visit(accident)
                if self._referee.faults or self._cluster.main is None or self._is_over:
                    return self._referee.faults
                self._write(3)
        self._end()
        return self._referee.faults

    def _begin(self) -> None:
        self._cluster.write(2)
        if self._case.has_backups:
            self._backups.set_up()
        if any(accident.kind == "reverted-host" for accident in self._case.accidents):
            self._accidents.snapshot_hosts()
        if self._case.near == "silent":
            self._backups.unmount_near()
        self._cluster.write(3)
        if self._cluster.chance.random() < 0.5:
            self._cluster.compact()
        self._shell.jump(timedelta(days=self._case.clock_error_days))
        self._fire_timers()
        self._write(3)
        if self._case.keys == "finished-queue":
            self._finish_queue()

    def _finish_queue(self) -> None:
        cluster = self._cluster
        cluster.note("THE QUEUE IS FINISHED")
        self._shell.jump(timedelta(minutes=10))
        with self._backups.archiving():
            cluster.delete_everything()
        assert cluster.main is not None
        self._referee.finished = cluster.main.state.writes
        cluster.ledger.keep_only(cluster.main.state)
        self._backups.accept_breaks(cluster.chance.choice(cluster.hosts))

    def _close_firewall(self, firewall: Firewall) -> None:
        """The administrator follows all advice, and then somebody else opens the firewall. No advice may have cost anything."""
        cluster, referee = self._cluster, self._referee
        cluster.note(f"A FIREWALL {self._case.firewall.upper()} THE CONNECTIONS BETWEEN THE MEMBERS")
        before, processes = cluster.main, [host.process for host in cluster.hosts]
        firewall.behave(REFUSE if self._case.firewall == "rejects" else STALL)
        cluster.await_serving(0)
        referee.take_stock()
        Administrator(cluster, self._shell, self._backups, referee).visit(cluster.hosts[0])
        referee.check_untouched(processes)
        if not referee.faults:
            firewall.behave(PASS)
            cluster.await_serving(len(cluster.hosts))
            referee.require(cluster.main == before, "loss: the cluster has other data after the firewall")
            firewall.remove()
            cluster.await_serving(len(cluster.hosts))

    def _suffer(self, accident: Accident) -> None:
        self._shell.jump(timedelta(hours=1))
        self._referee.note_revival()
        self._victims = self._accidents.strike(accident)
        is_unwritten = accident.kind in _LEAVE_ONE_UNTIL_WRITTEN and accident.is_noticed and not accident.writes
        self._is_ordinary &= accident.kind in _LEAVE_ONE_HISTORY or is_unwritten
        if accident.writes:
            self._write(accident.writes)
        if accident.compacts:
            self._cluster.compact()
        if accident.timers_fire:
            self._fire_timers()

    def _visit(self, accident: Accident) -> None:
        cluster, referee = self._cluster, self._referee
        cluster.note("THE ADMINISTRATOR COMES")
        referee.take_stock()
        self._is_ordinary &= referee.has_complete_copy or all(
            one.kind not in _DAMAGE_PAGES for one in self._case.accidents
        )
        killed_at_sync = cluster.chance.randint(1, 60) if accident.kind == "killed-recovery" else 0
        administrator = Administrator(cluster, self._shell, self._backups, referee, killed_at_sync)
        first = cluster.chance.choice(self._victims or cluster.hosts)
        served = [group.state.content for group in cluster.serving]
        administrator.visit(first, asks_doctor=accident.kind != "zeroed-page")
        if referee.faults:
            return
        referee.check_best(cluster.main.state if cluster.main else EMPTY)
        if administrator.cannot_join:  # the cure is a planned outage, which no printed command may begin
            has_new_logs = any(cluster.disks[host].log_begins is None for host in cluster.hosts)
            referee.require(has_new_logs, "harm: a join fails, although no log was lost")
            are_whole = len(cluster.serving) == 1 or all(group.state.content in served for group in cluster.serving)
            referee.require(are_whole, "harm: a member with incomplete data serves")
            self._is_over = True
            return
        is_whole = cluster.main is not None and len(cluster.main.hosts) == len(cluster.hosts)
        # Without a set-up, an emptied host whose flags name no peer cannot know that it had any.
        are_strangers = self._case.names_only_itself and not self._case.has_backups and len(cluster.serving) > 1
        has_data = referee.lacking(EMPTY) or referee.has_finished_queue
        referee.require(is_whole or are_strangers or not has_data, "harm: the advice ends before every host is back")
        referee.require(
            administrator.has_chosen
            or not (cluster.main and cluster.main.state.kept & referee.finished)
            or referee.was_revived,
            "quiet: a finished queue is back, although nobody has chosen it",
        )
        referee.require(
            not (self._is_ordinary and administrator.has_chosen), "quiet: an ordinary accident needs a choice"
        )
        referee.require(self._case.accidents or not administrator.has_acted, "quiet: doctor advises a change")

    def _end(self) -> None:
        last = self._case.accidents[-1] if self._case.accidents else Accident(kind="none", is_noticed=False)
        for days in _PAUSE_DAYS:
            self._shell.jump(timedelta(days=days))
            self._cluster.write(1)
            self._fire_timers()
            if not self._referee.before_breaks():
                break  # no backup has to outlast the policy
        self._referee.check_breaks()
        if not self._case.accidents:
            self._referee.check_quiet(self._statuses)
        if not last.is_noticed:
            self._visit(last)
        elif self._is_ordinary and self._case.near in ("absent", "current"):
            self._referee.check_no_hold()

    def _write(self, count: int) -> None:
        with self._backups.archiving():
            self._cluster.write(count)

    def _fire_timers(self) -> None:
        self._statuses += [result.status for result in self._backups.fire_timers()]
        self._referee.check_runs()
        self._referee.hear()
