"""Grades a lab by evaluating its success conditions and explaining the first one that is not met.

Grading is based on the state of the lab, not on the commands that were typed, so learners can use any tool.
"""

from dataclasses import dataclass
from enum import Enum

from backstay.errors import BackstayError
from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Lab, Unsolvable

WAIT_SECONDS = 20.0


class FactState(Enum):
    """The status of a lab's success condition. `WAITS` means that the condition is pending because an earlier one is not met."""

    YES = "yes"
    NO = "no"
    WAITS = "waits"


@dataclass(frozen=True, slots=True)
class Row:
    """The grading result for one of a lab's success conditions, or for the question at the start of the lab. `why`
    explains a failure. It is set only for that question and for the first unmet condition.
    """

    text: str
    standing: FactState
    why: str = ""


@dataclass(frozen=True, slots=True)
class Judgement:
    """The result of grading a lab. `unsolvable` describes what the learner has permanently lost, and `still_safe` lists
    what has not been lost.
    """

    rows: tuple[Row, ...]
    unsolvable: str = ""
    still_safe: str = ""

    @property
    def held(self) -> int:
        """The number of success conditions that are shown as met. Answering the lab's opening question correctly counts
        as one condition.
        """
        return sum(row.standing is FactState.YES for row in self.rows)

    @property
    def is_solved(self) -> bool:
        """Whether all of the lab's success conditions are met."""
        return not self.unsolvable and self.held == len(self.rows)


def judge(lab: Lab, scene: Scene, *, answered: bool, wait_seconds: float = WAIT_SECONDS) -> Judgement:
    """Wait for the lab's pods to stabilise, then evaluate its success conditions."""
    restless = "" if scene.wait_settled(wait_seconds) else _why_not_settled(scene, wait_seconds)
    rows = [Row("the opening question", FactState.YES if answered else FactState.NO, _unanswered(lab, answered))]
    has_stopped, unsolvable, safe = False, "", []
    for fact in lab.facts:
        if fact.is_kept and has_stopped:
            if fact.still_safe and not _why_not(fact.why_not, scene):
                safe.append(fact.still_safe)
            rows.append(Row(fact.text, FactState.WAITS))
            continue
        try:
            why = _why_not(fact.why_not, scene)
        except Unsolvable as lost:
            unsolvable, why = str(lost), str(lost)
        if why and not has_stopped:
            rows.append(Row(fact.text, FactState.NO, restless or why))
        else:
            rows.append(Row(fact.text, FactState.WAITS if why else FactState.YES))
        has_stopped = has_stopped or bool(why)
    return Judgement(tuple(rows), unsolvable, "" if unsolvable else "; ".join(safe))


def _unanswered(lab: Lab, answered: bool) -> str:
    return "" if answered else f"{lab.words.question}  {lab.words.answer}"


def _why_not(question: object, scene: Scene) -> str:
    assert callable(question)
    try:
        return str(question(scene))
    except (BackstayError, OSError, TimeoutError) as problem:
        return f"this cannot be checked yet: {problem}"


def _why_not_settled(scene: Scene, seconds: float) -> str:
    """Return a diagnosis if etcd or the API server keeps restarting, otherwise an empty string."""
    for pod in ("etcd", "kube-apiserver"):
        if scene.running(pod) is None and any(container.pod == pod for container in scene.containers):
            return f"{pod} has been restarting for {seconds:.0f} s; last log line: {scene.last_words(pod)}"
    return ""
