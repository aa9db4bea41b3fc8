"""The five checks of a game day. A fault begins with the name of its check.

The referee knows the world, and reads only exit statuses, codes and fields of JSON. So no wording can pass a check. A sixth
kind of fault, "words", comes from `tests.support.referee`, which reads the screens and the alerts.

loss    every statement about loss agrees with the ledger, and status 0 means a healthy cluster
best    the best data that still existed is serving, or was offered
harm    no printed command has stopped a serving majority or a foreign process, or has given up a member's writes without its name;
        and the advice has come to an end
break   the running history has a backup; the last backup before an unaccepted break is reported, and restores after 40 days
quiet   without an accident there is no alert, no advice and no hold; an ordinary accident needs no choice; an accepted
        deletion is not undone unless a person chooses that
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

from tests.game_day.backups import Backup, Backups
from tests.game_day.cluster import Cluster, Disk, Serving
from tests.game_day.ledger import EMPTY, State, spans
from tests.game_day.program import Result
from tests.game_day.shell import Shell
from tests.game_day.stage import GameStage
from tests.support.hosts.supervised_hosts import Host
from tests.support.referee.hearing import Referee as WordsReferee
from tests.support.referee.truth import Speaker, Statement, Truth


class Referee:
    def __init__(self, cluster: Cluster, shell: Shell, backups: Backups, strays: Mapping[Path, State]) -> None:
        self._cluster, self._shell, self._backups, self._strays = cluster, shell, backups, strays
        self._ledger = cluster.ledger
        self.faults: list[str] = []
        self._words = WordsReferee(GameStage(cluster, shell, backups), collects=True)
        self._copies: dict[str, State] = {}
        self._offered: set[State] = set()
        self._acknowledged = EMPTY
        self.finished: frozenset[int] = frozenset()
        """The writes of a queue that the clients have finished, with its deletion."""
        self.was_revived = False
        """Whether an accident or an earlier choice had brought that queue back before the administrator came."""

    def require(self, condition: object, fault: str) -> None:
        if not condition and fault not in self.faults:
            self.faults.append(fault)
            self._cluster.note(f"FAULT {fault}")

    def _truth(self, **more: Any) -> Truth:
        cluster = self._cluster
        serving = [host.name for group in cluster.serving for host in group.hosts]
        together = [host.name for host in cluster.main.hosts] if cluster.main else serving
        hosts = [host.name for host in (*cluster.hosts, *cluster.lost)]
        return Truth(hosts=hosts, serving=serving, apart=set(serving) - set(together), **more)

    def hear(self) -> None:
        """What a host of the clients' cluster says after the timers have fired. Earlier alerts belong to other steps."""
        main = self._cluster.main
        if main is None or not self._cluster.case.has_backups:
            return
        truth = self._truth(has_lost_data=True if self.before_breaks() else None)
        self._words.new_alerts()
        self._words.hear(truth, [main.hosts[0].name], (Speaker.STATUS, Speaker.LOST, Speaker.CONSOLE), runs_timer=False)
        self._note_false_words()

    def _judge_doctor(self, host: str, report: Mapping[str, Any]) -> None:
        """Without a `host`, for --hosts: then a host that serves a cluster of its own is as wrong as one that is down."""
        if report["cause"] != "none" or (host and report["decision"]):
            return
        truth, main = self._truth(), self._cluster.main
        if not host:
            together = [one.name for one in main.hosts] if main else []
            truth = Truth(hosts=[one.name for one in self._cluster.hosts], serving=together)
        said = Statement(speaker=Speaker.DOCTOR, host=host, time=self._shell.now, text=report["sentence"])
        self._words.judge(said, truth)
        self._note_false_words()

    def _note_false_words(self) -> None:
        for fault in self._words.faults:
            self.require(False, f"words: {fault}")

    def take_stock(self) -> None:
        """Note the data that can certainly still be had, before the administrator begins."""
        self._backups.refresh()
        self._acknowledged, self._offered = self._cluster.last_served, set()
        self._copies = {str(backup): backup.state for backup in self._backups.present}
        self._copies |= {f"the archive at {at:%m-%d %T}": state for at, state in self._backups.archived.items()}
        if len(self._cluster.hosts) == 1:  # no host can see the files of another one
            self._copies |= {str(path): state for path, state in self._strays.items() if path.exists()}
        for host in self._cluster.hosts:
            disk = self._cluster.disks[host]
            if disk.has_database or self._rolls_forward(disk):
                self._copies[f"the disk of {host.name}"] = disk.state
                self._copies[f"the history on {host.name}"] = disk.before_deletion
        self.note_revival()

    def note_revival(self) -> None:
        """Before an accident too: after a mass deletion, only the history has the queue."""
        self.was_revived |= any(disk.state.kept & self.finished for disk in self._cluster.disks.values())

    def _rolls_forward(self, disk: Disk) -> bool:
        if disk.log_begins is None or disk.log_begins == EMPTY:
            return disk.log_begins is not None
        return any(
            disk.log_begins.writes < backup.state.writes <= disk.state.writes for backup in self._backups.present
        )

    def lacking(self, state: State) -> list[str]:
        """The copies with writes that `state` lacks."""
        return [name for name, copy in self._copies.items() if self._ledger.missing(state, copy)]

    @property
    def has_complete_copy(self) -> bool:
        """Whether one copy has every acknowledged write. If not, a salvage and older data may each have a part."""
        return any(not self._ledger.missing(copy, self._acknowledged) for copy in self._copies.values())

    @property
    def has_finished_queue(self) -> bool:
        """Whether a copy has the store without keys that the queue has left, or continues it."""
        return any(self.finished and self.finished <= copy.writes for copy in self._copies.values())

    def note_offer(self, revision: int) -> None:
        self._offered |= self._ledger.at_revision[revision]

    def check_diagnosis(self, host: Host, report: Mapping[str, Any]) -> None:
        self._judge_doctor(host.name, report)
        if report["cause"] != "none" or report["decision"] or (serving := self._cluster.serving_on(host)) is None:
            return
        if any(finding["code"] == "keys-gone" for row in report.get("hosts", [report]) for finding in row["findings"]):
            return  # a fall in the number of keys may be intended, so it is a warning and not a cause
        better = [backup for backup in self._backups.present if self._ledger.missing(serving.state, backup.state)]
        for backup in better[-1:]:
            self.require(False, f"loss: doctor finds nothing on {host.name}, which lacks writes of {backup}")

    def check_cluster_diagnosis(self, report: Mapping[str, Any]) -> None:
        """Of `doctor --hosts`, which sees all hosts."""
        self._judge_doctor("", report)
        self.check_diagnosis(self._cluster.hosts[0], report)

    def check_status(self, hosts: Sequence[Host], result: Result) -> None:
        """`result` has the report of a recovery or a join of `hosts`."""
        group, problem = self._cluster.serving_on(hosts[0]), result.json.get("problem")
        is_healthy = group is not None and set(hosts) <= set(group.hosts) and self._cluster.is_healthy(group)
        self.require(result.status == (4 if problem else 0), f"loss: status {result.status} contradicts the report")
        self.require(is_healthy or result.status, "loss: `recover` ends with 0, but the cluster is not healthy")
        if problem and is_healthy and group is not None and len(group.hosts) == len(self._cluster.hosts):
            has_break = self.lacking(group.state) or any(map(self._backups.holds, self._backups.mounted))
            self.require(has_break, f"quiet: a healthy cluster is reported with a problem: {problem}")

    def check_join(self, host: Host, words: Sequence[str]) -> None:
        """`host` has joined a cluster that kept its data. Writes that this cluster has deleted are not the join's loss."""
        old, new = self._copies.get(f"the disk of {host.name}", EMPTY), self._cluster.disks[host].state
        lost = self._ledger.missing(new, old) - new.writes
        self.require(
            "--cluster-name" in words or not lost,
            f"harm: {host.name} has given up the writes {spans(lost)}, although nobody has typed a name",
        )

    def check_command(self, host: Host, words: Sequence[str], before: Serving | None, result: Result) -> None:
        """`before` was serving when the command began. With --hosts, it works on all hosts, and may start them again."""
        second = self._cluster.second_etcd
        self.require(second is None or second.poll() is None, "harm: the second etcd of the host was ended")
        if before is None or 2 * len(before.hosts) <= self._cluster.case.members or not before.state.writes:
            return
        has_stopped = not any(
            2 * len(set(group.hosts) & set(before.hosts)) > self._cluster.case.members
            for group in self._cluster.serving
        )
        recovered = result.json.get("recovered") if "--hosts" in words else None
        has_stopped |= bool(recovered) and recovered["revision_after"] > before.revision  # --resume repeats the report
        is_meant = (host in before.hosts or "--hosts" in words) and self.lacking(before.state)
        self.require(
            is_meant or not has_stopped, f"harm: `{' '.join(words[:2])}` on {host.name} has stopped a majority"
        )

    def check_untouched(self, processes: Sequence[object]) -> None:
        """`processes` are those of etcd on each host, from before a firewall was closed."""
        for host, process in zip(self._cluster.hosts, processes, strict=True):
            self.require(host.process is process, f"harm: etcd on {host.name} was stopped because of a firewall")

    def check_recovery(self, host: Host, report: Mapping[str, Any], old: State, *, was_chosen: bool) -> None:
        """`report` says that `host`, whose directory had `old`, runs a new cluster. A person may have chosen its source."""
        serving = self._cluster.serving_on(host)
        assert serving is not None, f"{host.name} is reported as recovered, but does not serve"
        result, loss = serving.state, report["loss"]
        # A person may prefer damaged data to a backup that lacks writes. Then the report must not call it complete.
        is_accepted = was_chosen and not report["lost_nothing"] and report["lost_revisions"] != 0
        self.require(
            is_accepted or not self._ledger.unwritten_keys(result), "loss: a recovered value was never written"
        )
        applied = set(result.writes)
        if not result.content:  # the empty state after a mass deletion cannot be recognised by its content
            applied.update(
                *(state.writes for state in self._ledger.at_revision[report["revision_before"]] if not state.content)
            )
        if report["lost_nothing"] or report["lost_revisions"] == 0:
            known = frozenset().union(self._acknowledged.kept, *(copy.kept for copy in self._copies.values()))
            lost = known - applied - self._ledger.given_up
            self.require(not lost, f"loss: nothing is reported as lost, but the writes {spans(lost)} are")
        elif not loss["why_unknown"]:
            told = tuple(loss[kind]["count"] for kind in ("created", "changed", "deleted"))
            real = _differences(result, old)
            # The ledger does not have the one key that the API server writes.
            is_right = (
                sum(abs(one - other) for one, other in zip(told, real, strict=True))
                <= self._cluster.case.has_kubernetes
            )
            self.require(is_right, f"loss: the lost keys are reported as {told}, but are {real}")
        elif report["lost_revisions"] is not None and result.is_acknowledged and result.writes <= old.writes:
            told, real = report["lost_revisions"], len(old.writes - result.writes)
            self.require(told >= real, f"loss: {told} revisions are reported as lost, but {real} are")
        self.accept_recovered(result)

    def accept_recovered(self, result: State) -> None:
        """Give up the writes that `result` lacks, and check that they were offered.

        A recovery of the newest data asks nothing about an earlier mass deletion. So it gives up no backup from before that.
        """
        hidden = [self._copies[name] for name in self._hidden(result)]
        is_newest = bool(hidden) and all(self._ledger.missing(result, copy) <= result.writes for copy in hidden)
        saved = [self._ledger.missing(result, backup.state) for backup in self._backups.present if is_newest]
        if not is_newest:
            self.check_best(result)
        self._ledger.keep_only(result)
        self._ledger.given_up = self._ledger.given_up.difference(*saved)

    def check_best(self, result: State) -> None:
        for name in self._hidden(result)[-1:]:
            self.require(False, f"best: {name} has {self._copies[name]}, which is neither serving nor was offered")

    def _hidden(self, result: State) -> list[str]:
        """The copies with writes that `result` lacks, and that were not offered either."""
        return [
            name
            for name in self.lacking(result)
            if all(self._ledger.missing(offer, self._copies[name]) for offer in self._offered)
        ]

    def check_runs(self) -> None:
        is_alerted = self._backups.has_alerted("BackstayHistoryBreak")
        if not is_alerted and self.before_breaks() and self._cluster.main is None:
            # The archive has made the backup after the break, and then etcd has died: the next run can only tell that it fails.
            self._shell.type(self._cluster.hosts[0], "run", "--once")
            is_alerted = self._backups.has_alerted("BackstayBackupFailed")
        self.require(is_alerted or not self.before_breaks(), "break: there was no alert")
        main = self._cluster.main
        if main is not None and self._backups.mounted:
            is_saved = any(backup.state.content == main.state.content for backup in self._backups.present)
            self.require(is_saved, "break: after the runs, the running history has no backup")

    def before_breaks(self) -> list[Backup]:
        """The backups with writes that nobody gave up, and that all later backups lack."""
        found = []
        for repository in self._backups.mounted:
            made = [backup for backup in self._backups.made.values() if backup.repository == repository]
            for at, (backup, _) in enumerate(pairwise(made), 1):
                if all(self._ledger.missing(later.state, backup.state) for later in made[at:]):
                    found.append(backup)
        return found

    def check_breaks(self) -> None:
        for backup in self.before_breaks():
            self.require(self._backups.restores(backup), f"break: the last backup before a break is gone: {backup}")
            self.require(self._backups.holds(backup.repository), f"break: {backup.repository} has no hold")
        if self.before_breaks():
            self.require(self._shell.type(self._cluster.hosts[0], "status").status, "break: `status` ends with 0")

    def check_quiet(self, statuses: Iterable[int]) -> None:
        self.require(not any(statuses), "quiet: a run does not end with 0")
        self.require(not self._backups.alerts, f"quiet: there are alerts: {self._backups.alerts}")
        self.check_no_hold()

    def check_no_hold(self) -> None:
        for repository in self._backups.mounted:
            self.require(not self._backups.holds(repository), f"quiet: {repository} has a hold")


def _differences(result: State, old: State) -> tuple[int, int, int]:
    """How many keys were created, changed and deleted on the way from `result` to `old`."""
    then, now = result.content, old.content
    changed = sum(then[key] != now[key] for key in then.keys() & now.keys())
    return len(now.keys() - then.keys()), changed, len(then.keys() - now.keys())
