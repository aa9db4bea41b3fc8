"""The tools of a step. A step is a function that may run twice, and returns a result for later steps."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from backstay.durable import Disk
from backstay.host import Host
from backstay.recover.host.plan import HostPlan
from backstay.recover.journal import RecoveryJournal
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import SourceFacts
from backstay.telemetry import Progress

P_co = TypeVar("P_co", bound=HostPlan, covariant=True)


@dataclass(frozen=True, slots=True)
class Deadlines:
    """Seconds to wait. The kubelet gives a pod 30 s to end and looks at its manifests every 20 s."""

    stop: float = 150.0
    etcd: float = 180.0
    api_server: float = 240.0


@dataclass(frozen=True, slots=True)
class Work(Generic[P_co]):
    """The tools of a step. `source` is None after a resume: only the process that planned has examined the snapshot."""

    plan: P_co
    journal: RecoveryJournal
    host: Host
    disk: Disk
    clock: Clock
    progress: Progress
    deadlines: Deadlines
    source: SourceFacts | None = None
    unpacking: Unpacking | None = None


Result = Mapping[str, Any]
Act = Callable[[Work[Any]], Result]
