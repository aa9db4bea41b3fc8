"""The receivers that did not get their last message. No alert can report that, so `status` does.

Each has a file in the state directory, until a message reaches it. All clusters of a host share these files.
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
    """The last attempt to reach a `receiver`, which is named without the secret in its address."""

    receiver: str
    time: datetime
    why: str

    def sentence(self, now: datetime) -> str:
        """What has failed, when and why."""
        return f"the alert from {moment_text(self.time, now)} UTC was not delivered to {self.receiver}: {self.why}"


def note_undelivered(state: Path, receiver: Receiver, why: str, now: datetime) -> None:
    """Remember that a message did not reach `receiver`."""
    content = json.dumps({"time": now.isoformat(), "why": why})
    try:
        write_note(LocalDisk(), _file(state, receiver), content.encode())
    except (errors.BackstayError, OSError) as problem:
        _log.info("could not record the undelivered alert: %s", problem)


def note_delivered(state: Path, receiver: Receiver) -> None:
    """Forget an earlier failure, because `receiver` has accepted a message."""
    remove_note(_file(state, receiver))


def read_undelivered(state: Path, receivers: Iterable[Receiver]) -> Iterator[UndeliveredAlert]:
    """The failures of these `receivers`. Those of a receiver that is no longer configured do not count."""
    for receiver in receivers:
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
            stored = json.loads(read_note(_file(state, receiver)))
            time = datetime.fromisoformat(stored["time"])
            yield UndeliveredAlert(receiver=str(receiver), time=time, why=stored["why"])


def _file(state: Path, receiver: Receiver) -> Path:
    return StateDirectory(state).undelivered_alerts / receiver.digest
