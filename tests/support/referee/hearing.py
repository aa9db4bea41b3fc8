"""The referee asks all that speak, and pastes what they advise."""

import html
import re
from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from typing import Any, Protocol

from tests.support.referee.advice import QUESTIONS, as_trial, error_in, essence, printed_commands, refusal_in
from tests.support.referee.sentences import ALL_GOOD, false_sentences
from tests.support.referee.truth import Speaker, Statement, Truth

EVERYBODY = (Speaker.STATUS, Speaker.DOCTOR, Speaker.LOST, Speaker.CONSOLE)
CONSOLE_PAGE = "sudo sh -c 'backstay status --html /run/page.html >/dev/null; cat /run/page.html; rm -f /run/page.html'"
"""A line that prints the first page of the console."""
_SENDER = re.compile(r"\b[Oo]n (\w[\w.-]*)[:,]")
_VERDICT = re.compile(r'class="verdict (?:head |notice )?(\w+)"')


class Stage(Protocol):
    """What the referee needs of a story."""

    doctor: str
    """The line that asks `doctor`, with the options of the story."""
    excused: tuple[str, ...]
    """The codes of errors that only say what the stage lacks, such as an API server."""

    def now(self) -> datetime:
        """The time on the hosts."""

    def run_timer(self) -> None:
        """Let the timer of each host start one run."""

    def alerts(self) -> Sequence[Any]:
        """All alerts so far, as a web hook has got them."""

    def type(self, host: str, line: str) -> str:
        """Type a line. Returns its screen."""

    def console_page(self, host: str) -> str:
        """The HTML of the console's first page."""


class FalseStatement(AssertionError):
    """backstay has said something that the story knows to be false."""


class Referee:
    """With `collects`, faults are only added to `faults`. Otherwise the first one raises `FalseStatement`."""

    def __init__(self, stage: Stage, *, collects: bool = False) -> None:
        self._stage, self._collects = stage, collects
        self._heard_alerts = 0
        self.faults: list[str] = []
        self.heard: list[Statement] = []
        """The statements of the last hearing."""

    def hear(
        self,
        truth: Truth,
        hosts: Iterable[str] | None = None,
        speakers: Collection[Speaker] = EVERYBODY,
        *,
        runs_timer: bool = True,
    ) -> list[Statement]:
        """Run the timer, read the new alerts, and ask the `speakers` on `hosts`; by default on all. Returns what was said."""
        if runs_timer:
            self._stage.run_timer()
        self.heard = self.new_alerts()
        asked = list(truth.hosts if hosts is None else hosts)
        for host in asked:
            self.heard += [self._ask(speaker, host) for speaker in speakers]
        tried: set[tuple[str, str]] = set()
        for said in self.heard:
            self.judge(said, truth)
            if said.host in asked:
                self._try_advice(said, [*asked, *(truth.serving or ())], tried)
        return self.heard

    def new_alerts(self) -> list[Statement]:
        """The alerts since the last call. A story calls this to skip those from before its present truth."""
        alerts = self._stage.alerts()
        new, self._heard_alerts = alerts[self._heard_alerts :], len(alerts)
        return [_statement_of(alert, self._stage.now()) for alert in new]

    def judge(self, said: Statement, truth: Truth) -> None:
        """Compare one statement with the truth."""
        for fault in false_sentences(said, truth):
            self._report(fault, said.text)

    def check_job(self, line: str, screen: str) -> None:
        """`screen` is that of a job which the story has seen succeed."""
        if error := error_in(screen):
            self._report(f"`{line}` has succeeded, but says: {error}", screen)

    def check_step(self, line: str, before: str, after: str) -> None:
        """The screen `before` has advised `line`. Somebody has typed that, and has asked again."""
        if essence(before) == essence(after):
            self._report(f"`{line}` leads to the same screen", after)

    def _ask(self, speaker: Speaker, host: str) -> Statement:
        lines = {
            Speaker.STATUS: "sudo backstay status",
            Speaker.DOCTOR: self._stage.doctor,
            Speaker.LOST: "sudo backstay kube lost",
        }
        line = lines.get(speaker, "")
        text = self._stage.type(host, line) if line else page_text(self._stage.console_page(host))
        if "Traceback" in text or "[unexpected]" in text or "code: unexpected" in text:
            self._report(f"{speaker.value} on {host} has crashed", text)
        if speaker is Speaker.STATUS and (error := error_in(text)):
            self._report(f"status on {host} does not answer: {error}", text)
        about = "" if "--hosts" in line else host
        return Statement(speaker=speaker, host=about, time=self._stage.now(), text=text, line=line)

    def _try_advice(self, said: Statement, hosts: Sequence[str], tried: set[tuple[str, str]]) -> None:
        """A command that changes something shows only its plan. Advice may send the reader to another of the `hosts`."""
        for line in printed_commands(said.text):
            if said.speaker is Speaker.DOCTOR and _is_doctor(line):
                self._report(f"{said}: `{line}` leads to the same screen", said.text)
            host = _named_host(said.text, line, hosts) or said.host
            if _is_doctor(line) or (host, line) in tried:  # `doctor` is asked anyway, and with the story's options
                continue
            tried.add((host, line))
            screen = self._stage.type(host, as_trial(line))
            if refusal := refusal_in(screen, (*QUESTIONS, *self._stage.excused)):
                self._report(f"{said}: `{line}` refuses: {refusal}", f"{said.text}\n\n{screen}")
            elif said.line:
                self.check_step(line, said.text, screen)

    def _report(self, fault: str, text: str) -> None:
        if not self._collects:
            raise FalseStatement(f"{fault}\n\n{text}")
        if fault not in self.faults:
            self.faults.append(fault)


def page_text(page: str) -> str:
    """The text of a page, after `ALL_GOOD` if it has a green verdict, and no warning."""
    body = re.sub(r"(?s)<(style|script|svg)\b.*?</\1>", "", page)
    tones = set(_VERDICT.findall(body))
    text = html.unescape(re.sub(r"<[^>]+>", "", re.sub(r"</(p|h\d|div|tr|li)>", "\n", body)))
    is_green = "good" in tones and tones <= {"good", "unsure"}
    return f"{ALL_GOOD}\n{text}" if is_green else text


def _named_host(text: str, line: str, hosts: Sequence[str]) -> str:
    """The one of `hosts` on which `text` says to type `line`; empty if it names none. A writer's name may have a suffix."""
    words = " ".join(text.split())
    return next((host for host in hosts if re.search(rf"{re.escape(line)}` on {re.escape(host)}\b", words)), "")


def _is_doctor(line: str) -> bool:
    return re.fullmatch(r"(sudo )?backstay doctor", line) is not None


def _statement_of(alert: Any, now: datetime) -> Statement:
    """`alert` is the JSON for a chat, or that for Alertmanager."""
    if isinstance(alert, list):
        notes = alert[0]["annotations"]
        text, is_end = f"{notes['summary']}\n{notes['description']}", alert[0]["startsAt"] == alert[0]["endsAt"]
    else:
        text, is_end = alert["text"], alert["state"] == "ok"
    sender = _SENDER.search(text)
    speaker = Speaker.END_OF_ALERT if is_end else Speaker.ALERT
    return Statement(speaker=speaker, host=sender[1] if sender else "", time=now, text=text)
