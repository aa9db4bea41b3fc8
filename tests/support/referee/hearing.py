"""A test helper (the referee) that collects backstay's alerts and command output, checks them, and runs the commands
that they suggest.
"""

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
"""A shell command that prints the HTML of the console's front page."""
_SENDER = re.compile(r"\b[Oo]n (\w[\w.-]*)[:,]")
_VERDICT = re.compile(r'class="verdict (?:head |notice )?(\w+)"')


class Stage(Protocol):
    """The interface that a test scenario provides to the referee."""

    doctor: str
    """The `doctor` command line, including the scenario's options."""
    excused: tuple[str, ...]
    """The error codes to tolerate because they are caused by a limitation of the test environment, such as a missing
    API server.
    """

    def now(self) -> datetime:
        """Return the current time on the hosts."""

    def run_timer(self) -> None:
        """Trigger one scheduled run on each host."""

    def alerts(self) -> Sequence[Any]:
        """Return all alerts that the webhook has received so far."""

    def type(self, host: str, line: str) -> str:
        """Run a command line on `host` and return its output."""

    def console_page(self, host: str) -> str:
        """Return the HTML of the console's front page."""


class FalseStatement(AssertionError):
    """Raised when backstay's output contradicts a fact known to the test scenario."""


class Referee:
    """Checks backstay's output against known facts. The first discrepancy raises `FalseStatement`, unless `collects` is
    true, in which case discrepancies are appended to `faults`.
    """

    def __init__(self, stage: Stage, *, collects: bool = False) -> None:
        self._stage, self._collects = stage, collects
        self._heard_alerts = 0
        self.faults: list[str] = []
        self.heard: list[Statement] = []
        """The statements collected by the last call to `hear`."""

    def hear(
        self,
        truth: Truth,
        hosts: Iterable[str] | None = None,
        speakers: Collection[Speaker] = EVERYBODY,
        *,
        runs_timer: bool = True,
    ) -> list[Statement]:
        """Check what backstay reports against the known facts, and return the collected output.

        A scheduled run is triggered first, unless `runs_timer` is false. The check then covers the new alerts and the
        output of the reporting commands (`speakers`) on each of `hosts`, which defaults to all hosts.
        """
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
        """Return the alerts received since the last call. A scenario can call this to discard alerts that were sent
        before the situation that it is now checking.
        """
        alerts = self._stage.alerts()
        new, self._heard_alerts = alerts[self._heard_alerts :], len(alerts)
        return [_statement_of(alert, self._stage.now()) for alert in new]

    def judge(self, said: Statement, truth: Truth) -> None:
        """Check one statement against the known facts."""
        for fault in false_sentences(said, truth):
            self._report(fault, said.text)

    def check_job(self, line: str, screen: str) -> None:
        """Check that the output of a command that is known to have succeeded does not contain an error."""
        if error := error_in(screen):
            self._report(f"`{line}` has succeeded, but says: {error}", screen)

    def check_step(self, line: str, before: str, after: str) -> None:
        """Check that following advice had an effect. `before` is the output that suggested `line`, and `after` is the
        output after running it.
        """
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
        """Check most commands that backstay's output suggests by running them. Commands that make changes are run with
        `--dry-run`. If the advice specifies one of `hosts`, the command runs on that host.
        """
        for line in printed_commands(said.text):
            if said.speaker is Speaker.DOCTOR and _is_doctor(line):
                self._report(f"{said}: `{line}` leads to the same screen", said.text)
            host = _named_host(said.text, line, hosts) or said.host
            if _is_doctor(line) or (host, line) in tried:  # `doctor` is run separately, with the scenario's options.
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
    """Return the text of a console page, prefixed with `ALL_GOOD` if the page shows a healthy status and no warnings."""
    body = re.sub(r"(?s)<(style|script|svg)\b.*?</\1>", "", page)
    tones = set(_VERDICT.findall(body))
    text = html.unescape(re.sub(r"<[^>]+>", "", re.sub(r"</(p|h\d|div|tr|li)>", "\n", body)))
    is_green = "good" in tones and tones <= {"good", "unsure"}
    return f"{ALL_GOOD}\n{text}" if is_green else text


def _named_host(text: str, line: str, hosts: Sequence[str]) -> str:
    """Return the host on which the advice in `text` says to run the command `line`, or an empty string if it is not one
    of `hosts`. The name in the text may have a suffix, such as a domain.
    """
    words = " ".join(text.split())
    return next((host for host in hosts if re.search(rf"{re.escape(line)}` on {re.escape(host)}\b", words)), "")


def _is_doctor(line: str) -> bool:
    return re.fullmatch(r"(sudo )?backstay doctor", line) is not None


def _statement_of(alert: Any, now: datetime) -> Statement:
    """Convert an alert payload, in either chat webhook or Alertmanager format, to a `Statement`."""
    if isinstance(alert, list):
        notes = alert[0]["annotations"]
        text, is_end = f"{notes['summary']}\n{notes['description']}", alert[0]["startsAt"] == alert[0]["endsAt"]
    else:
        text, is_end = alert["text"], alert["state"] == "ok"
    sender = _SENDER.search(text)
    speaker = Speaker.END_OF_ALERT if is_end else Speaker.ALERT
    return Statement(speaker=speaker, host=sender[1] if sender else "", time=now, text=text)
