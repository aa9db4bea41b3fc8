"""An administrator who runs `doctor`, does what it says, and repeats that until the cluster works.

The administrator pastes each NEXT that changes something, and confirms it. After a TO DO that names an injected fault, the
administrator repairs just that fault by hand, or else pastes the command in the TO DO. If `recover` asks which data to keep,
the administrator takes the first entry, which is another step.
"""

import re
import time
from dataclasses import dataclass, field

from tests.outages.cases import Injected
from tests.outages.hosts import Host
from tests.outages.outage import Outage
from tests.outages.referee import OF_A_BUSY_MACHINE, Diagnosis, Referee
from tests.support.commands.typed_commands import without_note
from tests.support.incidents.followed_advice import changes_something

_ELSEWHERE = re.compile(r"ssh (\S+) sudo backstay doctor")
_ASKS_FIRST = re.compile(r"backstay (recover|doctor .*--fix|defragment)[^&]*?(?=\s*(&&|$))")
_NAME_WANTED = re.compile(r"--cluster-name cp\d")
_FIRST_CHOICE = re.compile(r"\(1\) `([^`]+)`")
_UNFINISHED = "checks-unfinished"


@dataclass
class Administrator:
    """`transcript` gets all that is typed and shown."""

    outage: Outage
    referee: Referee
    transcript: list[str]
    _repaired: set[Injected] = field(default_factory=set)

    def work(self) -> None:
        """Follow the advice until the outage is over, or the referee ends the case."""
        while not self.referee.is_content():
            diagnosis = self._ask_doctor()
            if self.referee.may_be_early(diagnosis):
                self.outage.settle(())
                if self.referee.is_content():
                    return
                diagnosis = self._ask_doctor()
                if self.referee.is_content():
                    return
            self.referee.check_diagnosis(diagnosis)
            self._follow(diagnosis)
            self.outage.settle(self.referee.unnamed)

    def _ask_doctor(self) -> Diagnosis:
        """Ask at the desk, and on each host that NEXT sends us to. If another host is fine, ask where kubectl fails."""
        case, cluster = self.outage.case, self.outage.cluster
        if case.types_hosts:
            return self._diagnose(cluster.host(case.desk), f"backstay doctor --hosts {','.join(self._known_hosts())}")
        host, asked = cluster.host(case.desk), []
        while True:
            asked.append(host)
            diagnosis = self._diagnose(host, "sudo backstay doctor")
            if diagnosis.next_line.startswith("backstay doctor --hosts"):
                return self._diagnose(host, diagnosis.next_line)
            elsewhere = _ELSEWHERE.fullmatch(diagnosis.next_line)
            others = [one for one in cluster.hosts if elsewhere and elsewhere[1] in (one.name, one.machine.address)]
            if diagnosis.cause == "none":
                others = [one for one in cluster.api_hosts if not cluster.is_ready(one)]
            if not others or others[0] in asked:
                return diagnosis
            host = others[0]

    def _known_hosts(self) -> list[str]:
        """A machine that is gone is named until a member confirms that it has been removed."""
        cluster = self.outage.cluster
        answers = list(filter(None, map(cluster.served_by, cluster.hosts)))
        present = {host.name for host in cluster.hosts}.union(*(served.members for served in answers))
        return [name for name in cluster.names if name in present or not answers]

    def _diagnose(self, host: Host, line: str) -> Diagnosis:
        for _ in range(3):
            screen, shown = self._type(host, line)
            self.referee.check_command(line, screen)
            if shown["cause"] not in OF_A_BUSY_MACHINE and _UNFINISHED not in screen:
                break
        printed = re.search(r"^NEXT: +(.*)", screen, re.MULTILINE)
        return Diagnosis(
            host=host.name,
            is_of_all_hosts="--hosts" in line,
            cause=shown["cause"],
            sentence=shown["sentence"],
            decision=shown["decision"] or "",
            next_line=without_note(printed[1]).strip() if printed else "",
            screen=screen,
        )

    def _follow(self, diagnosis: Diagnosis) -> None:
        host, named = self.outage.cluster.host(diagnosis.host), self.referee.named_by(diagnosis)
        by_hand = [each for each in named if diagnosis.decision and each.fault.by_hand and each not in self._repaired]
        in_decision = [line for line in re.findall(r"`([^`]+)`", diagnosis.decision) if changes_something(line)]
        lines = [diagnosis.next_line] if changes_something(diagnosis.next_line) else []
        if named and not by_hand and not lines:
            lines = in_decision[:1]
        self.referee.check_step(diagnosis, is_possible=bool(by_hand or lines), repaired=by_hand[:1] or named[:1])
        for each in by_hand[:1]:
            self._repair(each)
        for line in lines:
            self._paste(host, line)

    def _repair(self, injected: Injected) -> None:
        self.transcript.append(f"[{time.strftime('%X')}] by hand: repair {injected}\n")
        self._repaired.add(injected)
        assert injected.fault.by_hand is not None
        injected.fault.by_hand(self.outage.victims[injected])

    def _paste(self, host: Host, line: str) -> None:
        """`--yes` and `--cluster-name` are the answers to the questions that a terminal would show."""
        screen, _ = self._type(host, _ASKS_FIRST.sub(r"\g<0> --yes", line))
        if "nothing was changed" in screen and _UNFINISHED in screen:  # the machine is busy
            screen, _ = self._type(host, _ASKS_FIRST.sub(r"\g<0> --yes", line))
        if name := _NAME_WANTED.search(screen.partition("Error:")[2]):
            screen, _ = self._type(host, _ASKS_FIRST.sub(rf"\g<0> --yes {name[0]}", line))
        if "code: source-unclear" in screen and (choice := _FIRST_CHOICE.search(screen)):
            self.referee.count_step()
            self._paste(host, choice[1])
        else:
            self.referee.check_command(line, screen)

    def _type(self, host: Host, line: str) -> tuple[str, dict[str, str]]:
        self.transcript.append(f"[{time.strftime('%X')}] {host.name}$ {line}")
        screen, shown = self.outage.cluster.type(host, line)
        self.transcript.append(f"{screen.text}[{time.strftime('%X')}] status {screen.status}\n")
        return screen.text, shown
