"""Plays one case."""

import contextlib
import time
from dataclasses import dataclass

from tests.outages.administrator import Administrator
from tests.outages.cases import Case
from tests.outages.cluster import Cluster, Run, require_template
from tests.outages.outage import Outage
from tests.outages.referee import GiveUp, Referee


@dataclass(frozen=True, kw_only=True)
class Result:
    """The case has passed if there are no `misses`."""

    case: Case
    first_cause: str
    steps: int
    seconds: float
    misses: tuple[str, ...]
    unseen: tuple[str, ...]
    """The faults whose own fact was not on doctor's sheet."""
    transcript: str

    def __str__(self) -> str:
        verdict = f"MISS: {'; '.join(self.misses)}" if self.misses else "ok"
        verdict += f" | not on the sheet: {', '.join(self.unseen)}" if self.unseen else ""
        return f"{self.case} | {self.first_cause} | steps: {self.steps} | {self.seconds:.0f} s | {verdict}"


def play(case: Case, run: Run) -> Result:
    require_template(case.layout, run)
    transcript: list[str] = []
    began = time.monotonic()
    with contextlib.ExitStack() as opened:
        outage = Outage(case, Cluster(case.layout, run, opened))
        outage.begin()
        referee = Referee(outage)
        unseen = referee.check_sheet()
        try:
            referee.hear()
            Administrator(outage, referee, transcript).work()
            referee.check_end()
            referee.hear()
        except GiveUp as reason:
            referee.misses.append(str(reason))
    return Result(
        case=case,
        first_cause=referee.diagnoses[0].cause if referee.diagnoses else "-",
        steps=referee.steps,
        seconds=time.monotonic() - began,
        misses=tuple(referee.misses),
        unseen=tuple(unseen),
        transcript="\n".join(transcript),
    )
