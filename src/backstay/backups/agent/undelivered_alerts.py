"""Track the alert receivers whose last message could not be delivered. These failures cannot be reported in an alert,
so `backstay status` shows them.

Each failing receiver has a file in the state directory until a delivery succeeds. The files are shared by all clusters
on the host.
"""

import contextlib
import json
import logging
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.agent.alert_receivers import Receiver
from backstay.durable import LocalDisk
from backstay.durable.notes import read_note, remove_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.text.times import moment_text

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class UndeliveredAlert:
    """The last failed delivery to an alert receiver. `receiver` is a display name that omits any secret in the address."""

    receiver: str
    time: datetime
    why: str

    def sentence(self, now: datetime) -> str:
        """Describe the failed delivery, including its time and cause."""
        return f"the alert from {moment_text(self.time, now)} UTC was not delivered to {self.receiver}: {self.why}"


def note_undelivered(state: Path, receiver: Receiver, why: str, now: datetime) -> None:
    """Record that a message could not be delivered to `receiver`."""
    content = json.dumps({"time": now.isoformat(), "why": why})
    try:
        write_note(LocalDisk(), _file(state, receiver), content.encode())
    except (errors.BackstayError, OSError) as problem:
        _log.info("could not record the undelivered alert: %s", problem)


def note_delivered(state: Path, receiver: Receiver) -> None:
    """Clear the recorded delivery failure for `receiver` after a successful delivery."""
    remove_note(_file(state, receiver))


def read_undelivered(state: Path, receivers: Iterable[Receiver]) -> Iterator[UndeliveredAlert]:
    """Yield the recorded delivery failures for `receivers`. Failures of receivers that are no longer configured are ignored."""
    for receiver in receivers:
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
            stored = json.loads(read_note(_file(state, receiver)))
            time = datetime.fromisoformat(stored["time"])
            yield UndeliveredAlert(receiver=str(receiver), time=time, why=stored["why"])


def _file(state: Path, receiver: Receiver) -> Path:
    return StateDirectory(state).undelivered_alerts / receiver.digest
