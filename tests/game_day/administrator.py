"""An administrator who types what `doctor` and the errors print, confirms everything, and takes any entry of a choice.

Beyond that, the administrator knows README's `recover`, where the key is, which hosts are lost, which etcd of a host is meant,
and whether users miss data.
"""

import re
import shlex
from collections.abc import Mapping, Sequence
from typing import Any

from tests.game_day.backups import Backups
from tests.game_day.cluster import Cluster, Disk
from tests.game_day.ledger import EMPTY
from tests.game_day.program import Result
from tests.game_day.referee import Referee
from tests.game_day.shell import Shell
from tests.support.hosts.supervised_hosts import Host
from tests.support.incidents.followed_advice import SKIPPED, changes_something

_MOST_ROUNDS, _MOST_ERRORS = 6, 8
_RECOVER = re.compile(r"(?:sudo backstay|backstay(?= recover --hosts)) (recover[^`\n#]*)")
_VOTE = re.compile(r"--stand-by --for (cp\d)")


class Administrator:
    """One visit. The first recovery is killed at its sync number `killed_at_sync`."""

    def __init__(
        self, cluster: Cluster, shell: Shell, backups: Backups, referee: Referee, killed_at_sync: int = 0
    ) -> None:
        self._cluster, self._shell, self._backups, self._referee = cluster, shell, backups, referee
        self._killed_at_sync = killed_at_sync
        self._old = {host: disk.state for host, disk in cluster.disks.items()}
        self._typed: set[tuple[Host, str, str]] = set()
        self._errors = 0
        self._selection: list[str] = []
        """The options of each command that the administrator does not copy from the screen."""
        if cluster.case.types_hosts:
            self._selection = ["--hosts", ",".join(host.name for host in cluster.hosts)]
        elif cluster.case.is_second_installed:
            self._selection = ["--data-dir", str(cluster.hosts[0].data)]
        self._plain_recover = shlex.join(["backstay", "recover", *self._selection])
        self.cannot_join = False
        self.has_chosen = self.has_acted = self._has_decided = False

    def visit(self, first: Host, *, asks_doctor: bool = True) -> None:
        """Work until the advice ends, beginning on the host `first`."""
        earlier_faults = len(self._referee.faults)
        if not asks_doctor:
            self._follow(first, self._plain_recover)
        for _ in range(_MOST_ROUNDS):
            if len(self._referee.faults) > earlier_faults or self._has_decided or self.cannot_join:
                return
            hosts = sorted(self._cluster.hosts, key=lambda host: (self._is_in_service(host), host is not first))
            hosts = hosts[:1] if self._cluster.case.types_hosts else hosts
            if not any(map(self._ask_doctor, hosts)) and not any(map(self._try_recover, hosts)):
                return
        self._referee.require(False, "harm: the advice does not end")

    def _is_in_service(self, host: Host) -> bool:
        return self._cluster.main is not None and host in self._cluster.main.hosts

    def _misses_data(self) -> bool:
        return self._cluster.main is None or bool(self._referee.lacking(self._cluster.main.state))

    def _ask_doctor(self, host: Host) -> bool:
        report = self._shell.type(host, "doctor", *self._selection, "--quiet", *SKIPPED).json
        assert report, "doctor fails"
        if self._cluster.case.types_hosts:
            self._referee.check_cluster_diagnosis(report)
        else:
            self._referee.check_diagnosis(host, report)
        match _commands_in(report["decision"] or ""):
            case [*_, ["--join", *_] as join, keep]:
                return self._choose_side(host, join, keep)
            case [["--hosts", *_] as compare]:
                return self._follow(host, shlex.join(["backstay", "recover", *compare]))
        line = report["next_command"].partition(" #")[0].strip()
        if line == "backstay explain members-not-joined":
            (join,) = (found["remedy"].split("`")[1] for found in report["findings"] if found["code"] in line)
            typed = [self._follow(other, join) for other in self._cluster.hosts if not self._is_in_service(other)]
            return any(typed)
        return changes_something(line) and self._follow(host, line)

    def _choose_side(self, host: Host, join: Sequence[str], keep: Sequence[str]) -> bool:
        """Take either command of a decision, but join only the cluster that the clients use, and no empty one if they miss data."""
        main = self._cluster.main
        self._note_offers([join])
        if main is None or (self._is_in_service(host) and not self._misses_data()):
            return False
        self.has_chosen = True
        is_to_main = any(member.plane.endpoint in join for member in main.hosts)
        joins = is_to_main and (not self._misses_data() or (main.state.kept and self._cluster.chance.random() < 0.5))
        return self._follow(host, shlex.join(["backstay", "recover", *(join if joins else keep)]))

    def _try_recover(self, host: Host) -> bool:
        return (self._misses_data() or not self._is_in_service(host)) and self._follow(host, self._plain_recover)

    def _follow(self, host: Host, line: str) -> bool:
        """Type a line, unless it has been tried in this situation. Returns whether it was typed."""
        attempt = host, line, "".join(map(str, self._cluster.serving))
        if attempt in self._typed:
            return False
        self._typed.add(attempt)
        self.has_acted, self._errors = True, 0
        self._type_line(host, shlex.split(line))
        return True

    def _type_line(self, host: Host, words: Sequence[str]) -> None:
        match words:
            case _ if "&&" in words:
                self._type_line(host, words[: words.index("&&")])
                self._type_line(host, words[words.index("&&") + 1 :])
            case ["sudo", *rest]:
                self._type_line(host, rest)
            case ["ssh", name, *rest]:
                if (other := self._host(name)) is not None:
                    self._type_line(other, shlex.split(" ".join(rest)))
            case ["backstay", "recover", *options]:
                self._recover(host, options)
            case ["backstay", "doctor", *options]:
                self._change(host, ["doctor", *options, "--yes", *SKIPPED])
            case ["backstay", *rest]:
                self._change(host, rest)
            case _:
                self._cluster.note(f"{host.name}$ {shlex.join(words)}")
                host.answer(*words)
                self._cluster.observe()

    def _host(self, name: str) -> Host | None:
        return next((host for host in self._cluster.hosts if name in (host.name, host.plane.address)), None)

    def _change(self, host: Host, words: Sequence[str], killed_at_sync: int = 0) -> Result:
        before = self._cluster.main
        result = self._shell.type(host, *words, killed_at_sync=killed_at_sync)
        self._cluster.observe()
        self._referee.check_command(host, words, before, result)
        return result

    def _recover(self, host: Host, options: Sequence[str]) -> None:
        result = self._change(host, ["recover", *options, "--yes"], self._killed_at_sync)
        if result.status < 0:
            self._killed_at_sync = 0
            self._typed.clear()
            if (serving := self._cluster.serving_on(host)) is not None:  # there may never be a report
                self._referee.accept_recovered(serving.state)
                self._note_new_disk(host, is_backed_up=False)
        elif result.error.get("code") == "host-unreachable" and self._killed_at_sync:
            self._killed_at_sync = 0
            self._typed.clear()
        elif result.error:
            self._errors += 1
            self._referee.require(self._errors < _MOST_ERRORS, "harm: the errors of `recover` lead in a circle")
            if self._errors < _MOST_ERRORS:
                (self._answer_for_hosts if "--hosts" in options else self._answer)(host, options, result.error)
        elif "--hosts" in options:
            self._read_cluster_report(options, result)
        elif "lost_nothing" in result.json:
            self._referee.check_status([host], result)
            self._note_recovery(host, result.json)
            for other in filter(None, map(self._host, result.json["next_hosts"])):
                self._follow(other, result.json["next_command"])
        elif "joined" in result.json:
            self._referee.check_status([host], result)
            self._note_join(host, options)

    def _read_cluster_report(self, options: Sequence[str], result: Result) -> None:
        actions = {self._host(row["host"]): row["action"] for row in result.json["hosts"]}
        hosts = [host for host in self._cluster.hosts if host in actions]
        self._referee.check_status(hosts, result)
        for founder in (host for host in hosts if actions[host] == "bootstrap"):
            self._note_recovery(founder, result.json["recovered"])
        for host in (host for host in hosts if actions[host] == "join"):
            self._note_join(host, options)
        if "--from" in options and not result.json["recovered"]:
            self._keep_serving_data(hosts[0])

    def _note_recovery(self, host: Host, report: Mapping[str, Any]) -> None:
        self._referee.check_recovery(host, report, self._old[host], was_chosen=self.has_chosen)
        # A recovery ends with a backup, and the new log continues it.
        self._note_new_disk(host, is_backed_up=self._cluster.case.has_backups)

    def _note_join(self, host: Host, options: Sequence[str]) -> None:
        self._referee.check_join(host, options)
        self._note_new_disk(host, is_backed_up=False)
        self._cluster.ledger.given_up |= self._old[host].kept - self._cluster.disks[host].state.kept

    def _note_new_disk(self, host: Host, *, is_backed_up: bool) -> None:
        state = self._cluster.disks[host].state
        self._cluster.disks[host] = Disk(state=state, log_begins=EMPTY if is_backed_up else state)

    def _answer(self, host: Host, options: Sequence[str], error: Mapping[str, Any]) -> None:
        """Do what an error of `recover` says."""
        text = f"{error['why']}\n{error['next']}"
        printed = _commands_in(text)
        joins = [command for command in printed if "--join" in command and "://" in command[1]]
        self._note_offers(joins)
        founder = next(filter(None, map(self._host, _VOTE.findall(text))), None)
        if error["code"] == "source-unclear":
            self._choose(host, options, [command for command in printed if "--from" in command])
        elif error["code"] == "members-disagree" and "new members cannot join" in text:
            self.cannot_join = True
        elif error["code"] == "cluster-healthy" and "hold" in text and "--from" in options:
            self._keep_serving_data(host)
        elif "--identity" in text and "--identity" not in options and self._shell.key.exists():
            self._recover(host, [*options, "--identity", str(self._shell.key)])
        elif "--resume" in text and "--resume" not in options:
            self._recover(host, ["--resume", *self._selection])
        elif joins and not self._misses_data() and "--join" not in options:
            self._recover(host, joins[0])
        elif founder is host and ["--look"] in printed:
            line = self._shell.type(host, "recover", "--look").json["survivor"]
            self._recover(host, [*_without(options, "--seen", "--gone"), *self._collect_votes(host, "--seen", line)])
        elif founder is not None and (founder is not host or not {"--seen", "--gone"} & set(options)):
            own = options if founder is host and "--join" not in options else []
            self._recover(founder, [*own, *self._collect_votes(founder)])
        elif "--cluster-name" in text and "--cluster-name" not in options:
            self._recover(host, [*options, "--cluster-name", host.name])
        elif "--stand-by" in text and host.process is not None:
            self._recover(host, [*_without(options, "--seen", "--gone"), *self._collect_votes(host, stops_too=True)])

    def _answer_for_hosts(self, host: Host, options: Sequence[str], error: Mapping[str, Any]) -> None:
        """Do what an error of `recover --hosts` says. It must never need a command on a single host."""
        text = f"{error['why']}\n{error['next']}"
        printed = [command for command in _commands_in(text) if "--hosts" in command]
        gone = [word for lost in self._cluster.lost if f"--gone {lost.name}" in text for word in ("--gone", lost.name)]
        if error["code"] == "source-unclear":
            self._choose(host, options, [command for command in printed if "--from" in command])
        elif error["code"] == "members-disagree" and "new members cannot join" in text:
            self.cannot_join = True
        elif error["code"] == "cluster-healthy" and "hold" in text and "--from" in options:
            self._keep_serving_data(self._host(options[options.index("--from") + 1].partition(":")[0]) or host)
        elif "--identity" in text and "--identity" not in options and self._shell.key.exists():
            self._recover(host, [*options, "--identity", str(self._shell.key)])
        elif (resume := next((one for one in printed if "--resume" in one), None)) and "--resume" not in options:
            self._recover(host, resume)
        elif gone and "--gone" not in options:
            self._recover(host, [*options, *gone])
        elif "--cluster-name" in text and "--cluster-name" not in options:
            self._recover(host, [*options, "--cluster-name", host.name])

    def _note_offers(self, joins: Sequence[Sequence[str]]) -> None:
        for group in self._cluster.serving:
            if any(member.plane.endpoint in join for member in group.hosts for join in joins):
                self._referee.note_offer(group.revision)

    def _choose(self, host: Host, options: Sequence[str], entries: Sequence[Sequence[str]]) -> None:
        self._referee.require(len(entries) > 1, "best: a choice does not have a command for each state")
        reachable = [entry for entry in entries if self._inspect(host, entry)]
        self.has_chosen = True
        if reachable:
            entry = self._cluster.chance.choice(reachable)
            self._recover(host, [*entry, *_without(options, "--from", "--at", "--roll-forward", *entry)])

    def _inspect(self, host: Host, entry: Sequence[str]) -> bool:
        """Tell the referee what an entry offers. Returns False if its repository is not mounted."""
        key = ["--identity", self._shell.key] if self._shell.key.exists() else []
        plan = self._shell.type(host, "recover", *entry, *key, "--plan")
        if "--hosts" in entry:
            host = self._host(entry[entry.index("--from") + 1].partition(":")[0]) or host
        code, serving = plan.error.get("code"), self._cluster.serving_on(host)
        if "revision_before" in plan.json:
            self._referee.note_offer(plan.json["revision_before"])
        elif plan.json.get("source"):
            self._referee.note_offer(plan.json["source"]["revision"])
        elif (plan.json or code in ("cluster-healthy", "members-unaccounted")) and serving is not None:
            self._referee.note_offer(serving.revision)
        elif code == "source-unclear" and "--at" not in entry:  # a whole repository, which needed the key
            for inner in _commands_in(plan.error["next"]):
                if "--at" in inner:
                    self._inspect(host, inner)
        return code != "repository-missing"

    def _keep_serving_data(self, host: Host) -> None:
        serving = self._cluster.serving_on(host)
        assert serving is not None, f"{host.name} is called healthy, but does not serve"
        self._referee.check_best(serving.state)
        self._cluster.ledger.keep_only(serving.state)
        self._backups.accept_breaks(host)
        self._has_decided = not self._cluster.case.has_backups  # then nothing records the decision

    def _collect_votes(self, founder: Host, *more: str, stops_too: bool = False) -> list[str]:
        """Stop the other hosts; returns the options for the founder."""
        vote = ["recover", "--stand-by", "--for", founder.name, "--yes", "--quiet", *self._selection, *more]
        if stops_too:
            self._change(founder, vote)
        options = [word for host in self._cluster.lost for word in ("--gone", host.name)]
        waiting = [host for host in self._cluster.hosts if host is not founder]
        for host in waiting * 2:  # a host that has voted for another one needs the line of that host
            if host in waiting and (report := self._change(host, [*vote, *options]).json):
                options += ["--seen", report["survivor"]]
                waiting.remove(host)
        return options


def _commands_in(text: str) -> list[list[str]]:
    """The options of each `recover` in `text`."""
    return [shlex.split(command)[1:] for command in _RECOVER.findall(text)]


def _without(options: Sequence[str], *names: str) -> list[str]:
    """`options` without those in `names`, and without their values."""
    kept, is_dropped = [], False
    for word in options:
        if word.startswith("--"):
            is_dropped = word in names
        if not is_dropped:
            kept.append(word)
    return kept
