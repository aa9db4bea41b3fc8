"""Judges `doctor`'s advice in one case. It knows the faults, and knows backstay only by its screens."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from tests.outages.cases import Injected
from tests.outages.cluster import LATER, SAVED
from tests.outages.faults import FACTS, Repair
from tests.outages.outage import Outage
from tests.outages.stage import BACKUP_HOST, OutageStage
from tests.support.referee.advice import essence, refusal_in
from tests.support.referee.hearing import Referee as WordsReferee
from tests.support.referee.sentences import false_sentences
from tests.support.referee.truth import Speaker, Statement, Truth

STEPS_PER_FAULT = 3
OF_A_BUSY_MACHINE = ("checks-unfinished", "process-starved", "slow-disk", "slow-network", "sync-critical")
_OF_A_START = (
    *OF_A_BUSY_MACHINE,
    "none",
    "unknown",
    "api-server-not-ready",
    "member-unreachable",
    "quorum-lost",
    "etcd-not-running",
)
_EXCUSED = ("component-stuck",)
"""A recovery that has done its work may wait in vain for a program with another fault. That is no refusal."""


class GiveUp(Exception):
    """The advice leads no further."""


@dataclass(frozen=True, kw_only=True)
class Diagnosis:
    """One screen of `doctor`, on `host`."""

    host: str
    is_of_all_hosts: bool
    cause: str
    sentence: str
    decision: str
    next_line: str
    screen: str

    @property
    def essence(self) -> tuple[str, ...]:
        """What the screen says, without times and counts."""
        return self.host, self.cause, essence(self.sentence), self.decision, self.next_line


class Referee:
    """`misses` are the broken promises. `unnamed` are the faults for which no step has been taken."""

    def __init__(self, outage: Outage) -> None:
        self._outage, self._case = outage, outage.case
        self.unnamed = list(outage.case.faults)
        self.misses: list[str] = []
        self.diagnoses: list[Diagnosis] = []
        self.steps = 0
        self._problem = ""
        self._words = WordsReferee(OutageStage(outage.cluster), collects=True)

    def is_content(self) -> bool:
        """Whether the cluster works, and has every acknowledged key that no fault has destroyed."""
        is_destroyed = self._case.smallest is Repair.RESTORE and any(
            one.fault.destroys_keys for one in self._case.faults
        )
        self._problem = self._outage.what_fails()
        if not self._problem and (missing := self._outage.missing(SAVED if is_destroyed else SAVED | LATER)):
            self._problem = f"{len(missing)} acknowledged keys are missing"
        return not self._problem

    def named_by(self, diagnosis: Diagnosis) -> list[Injected]:
        """The faults that a screen names, with their host. Those without a step so far come first."""
        named = (each for each in self._case.faults if self._names(diagnosis, each))
        return sorted(named, key=lambda each: each not in self.unnamed)

    def may_be_early(self, diagnosis: Diagnosis) -> bool:
        """Whether the screen could be due to a program that a busy machine has not started yet."""
        return self._is_unchanged(diagnosis) or (diagnosis.cause in _OF_A_START and not self.named_by(diagnosis))

    def check_diagnosis(self, diagnosis: Diagnosis) -> None:
        if not self.diagnoses and not self.named_by(diagnosis):
            self.misses.append("the first screen names no fault")
        if len(diagnosis.screen.splitlines()) > (30 if self._case.layout.size == 1 else 40):
            self.misses.append(f"the screen of `{diagnosis.cause}` is too long")
        is_unchanged = self._is_unchanged(diagnosis)
        self._check_all_clear(diagnosis)
        self.diagnoses.append(diagnosis)
        if is_unchanged:
            raise GiveUp(f"a screen returns unchanged ({diagnosis.cause}), and {self._problem}")

    def _check_all_clear(self, diagnosis: Diagnosis) -> None:
        """It is asked only during the outage. A host without the API server cannot see that kubectl fails."""
        has_api_server = any(host.name == diagnosis.host for host in self._outage.cluster.api_hosts)
        is_down = "kubectl" in self._problem or "API server" in self._problem
        truth = Truth(hosts=self._outage.cluster.names, kubectl_works=False if has_api_server and is_down else None)
        said = Statement(speaker=Speaker.DOCTOR, host=diagnosis.host, time=datetime.now(UTC), text=diagnosis.screen)
        self.misses += false_sentences(said, truth)

    def check_step(self, diagnosis: Diagnosis, *, is_possible: bool, repaired: Sequence[Injected]) -> None:
        if not is_possible:
            raise GiveUp(f"nothing to do after `{diagnosis.cause}`, but {self._problem}")
        self.count_step()
        self.unnamed = [each for each in self.unnamed if each not in repaired]

    def count_step(self) -> None:
        if self.steps == STEPS_PER_FAULT * len(self._case.faults):
            raise GiveUp(f"after {self.steps} steps, {self._problem}")
        self.steps += 1

    def check_command(self, line: str, screen: str) -> None:
        if "backstay" in line and (refusal := refusal_in(screen, _EXCUSED)):
            raise GiveUp(f"`{line}` refuses: {refusal}")

    def check_sheet(self) -> list[str]:
        """The faults whose own fact is not on the sheet of their host. Of two faults, one may keep the other from showing."""
        cluster, unseen = self._outage.cluster, []
        for each in self._case.faults:
            host = next((one for one in cluster.hosts if one.name == each.host), cluster.hosts[0])
            _, shown = cluster.type(host, "sudo backstay doctor")
            if not any(re.search(FACTS[each.name], cell["text"] or "") for cell in shown["sheet"]):
                unseen.append(str(each))
        if len(unseen) == len(self._case.faults):
            self.misses.append(f"the sheet shows nothing of {', '.join(unseen)}")
        return unseen

    def hear(self) -> None:
        """What the timer, `status` and the console say about the present state, on the one host that has a set-up."""
        cluster = self._outage.cluster
        if any(host.name == BACKUP_HOST for host in cluster.hosts):
            before = self._truth()
            heard = self._words.hear(
                Truth(hosts=cluster.names), [BACKUP_HOST], (Speaker.STATUS, Speaker.LOST, Speaker.CONSOLE)
            )
            if before == self._truth():  # otherwise a program has started or ended meanwhile
                for said in heard:
                    self._words.judge(said, before)
            self.misses += [fault for fault in self._words.faults if fault not in self.misses]

    def _truth(self) -> Truth:
        cluster = self._outage.cluster
        return Truth(hosts=cluster.names, serving=[host.name for host in cluster.hosts if cluster.served_by(host)])

    def check_end(self) -> None:
        """Only a member whose fault needs it may get other data, unless the majority is lost."""
        if not self.diagnoses:
            self.misses.append("the faults have caused no outage")
        needy = {each.host for each in self._case.faults if each.fault.smallest is Repair.JOIN}
        if self._case.smallest <= Repair.JOIN and (replaced := self._outage.with_new_data() - needy):
            smallest = self._case.smallest.name.lower()
            self.misses.append(
                f"the data of {', '.join(sorted(replaced))} was replaced, although `{smallest}` was enough"
            )

    def _is_unchanged(self, diagnosis: Diagnosis) -> bool:
        return any(diagnosis.essence == earlier.essence for earlier in self.diagnoses)

    def _names(self, diagnosis: Diagnosis, injected: Injected) -> bool:
        fault, words = injected.fault, " ".join(diagnosis.screen[max(0, diagnosis.screen.find("CAUSE:")) :].split())
        is_there = not diagnosis.is_of_all_hosts and diagnosis.host == injected.host
        has_host = (
            is_there
            or fault.is_of_cluster
            or re.search(rf"{injected.host}|10\.9\.0\.{injected.host[-1]}", diagnosis.sentence)
        )
        return diagnosis.cause in fault.causes and bool(has_host) and bool(re.search(fault.clue, words))
