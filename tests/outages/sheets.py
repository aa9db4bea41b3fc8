"""Breaks the cluster of a case, and reads only the first screens: does the fact sheet show each fault, without any rule?"""

import contextlib
import re
from dataclasses import dataclass
from typing import Any

from tests.outages.cases import Case, Injected
from tests.outages.cluster import Cluster, Run, require_template
from tests.outages.faults import FACTS
from tests.outages.fork_server import WITHOUT_CAUSES
from tests.outages.hosts import Host
from tests.outages.outage import Outage
from tests.support.incidents.screen_size import excess_of


@dataclass(frozen=True, kw_only=True)
class Sheets:
    """The case has passed if there are no `misses`."""

    case: Case
    misses: tuple[str, ...]
    transcript: str

    def __str__(self) -> str:
        return f"{self.case} | {'MISS: ' + '; '.join(self.misses) if self.misses else 'ok'}"


def read_sheets(case: Case, run: Run) -> Sheets:
    """Ask on the host of each fault, or on the first host if that one is gone. Then ask as the administrator does."""
    require_template(case.layout, run)
    transcript: list[str] = []
    misses: list[str] = []

    def ask(host: Host, line: str) -> tuple[str, dict[str, Any]]:
        screen, shown = cluster.type(host, line)
        transcript.append(f"{host.name}$ {line}\n{screen.text}")
        if excess := excess_of(screen.text, members=case.layout.size):
            misses.append(f"`{line}` on {host.name} prints {excess}")
        return screen.text, shown

    with contextlib.ExitStack() as opened:
        cluster = Cluster(case.layout, run, opened)
        Outage(case, cluster).begin()
        answers: dict[Host, tuple[str, dict[str, Any]]] = {}
        for each in case.faults:
            host = next((one for one in cluster.hosts if one.name == each.host), cluster.hosts[0])
            if host not in answers:
                answers[host] = ask(host, f"sudo backstay doctor {WITHOUT_CAUSES}")
            if not _shows_fact(each, *answers[host]):
                misses.append(f"the sheet lacks {each}")
        hosts = ",".join(cluster.names)
        ask(cluster.host(case.desk), f"backstay doctor --hosts {hosts}" if case.types_hosts else "sudo backstay doctor")
    return Sheets(case=case, misses=tuple(misses), transcript="\n".join(transcript))


def _shows_fact(injected: Injected, screen: str, shown: dict[str, Any]) -> bool:
    """A cell has the fact, and the screen has not cut it off. Columns break a phrase, so its words count singly."""
    sheet = next((part for part in screen.split("\n\n") if re.search(r"^etcd {7}", part, re.MULTILINE)), "")
    phrases = [found[0] for cell in shown["sheet"] for found in re.finditer(FACTS[injected.name], cell["text"] or "")]
    return any(all(word in sheet for word in phrase.split()) for phrase in phrases)
