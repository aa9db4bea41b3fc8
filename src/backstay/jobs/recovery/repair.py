"""`doctor` on one host as a job: examine, plan a repair, carry it out. A person at the host and --hosts take the same steps."""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from backstay.doctor.checks import ALL
from backstay.doctor.diagnosis import Diagnosis, diagnose_with
from backstay.doctor.facts import Facts
from backstay.doctor.probes.gather import Search, gather
from backstay.doctor.repairs.executor import Executor
from backstay.doctor.repairs.steps import Machine
from backstay.doctor.rule import Check
from backstay.doctor.subjects import stalls
from backstay.durable import Disk
from backstay.errors.known_values import owning_etcd
from backstay.host import LocalHost
from backstay.host.manual import ManualHost
from backstay.jobs.backup.recent_changes import save_before_compaction
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress, Reporter, SilentProgress

_log = logging.getLogger(__name__)
_QUOTA_REACHED = "etcd has reached its quota"
"""The only situation in which a repair compacts etcd."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DoctorJob:
    """Runs the `checks` on what `search` finds. The `skipped` codes are accepted. `has_driver` is true under --hosts."""

    host: LocalHost
    disk: Disk
    clock: Clock
    environment: Mapping[str, str]
    reporter: Reporter
    search: Callable[[Progress], Search]
    checks: Sequence[Check]
    skipped: Collection[str]
    has_driver: bool = False

    def examine(self, progress: Progress) -> tuple[Facts, Diagnosis]:
        """The facts of the host, and their cause. Changes nothing."""
        with owning_etcd(isinstance(self.host, ManualHost)):
            facts = self._gather(progress, takes_vitals=stalls.stalls in self.checks and not self.has_driver)
            diagnosis = diagnose_with(self.checks, facts, self.skipped)
        _log.info("the cause is `%s`; findings: %s", diagnosis.cause, [finding.code for finding in diagnosis.findings])
        return facts, diagnosis

    def executor(self, facts: Facts, progress: Progress) -> Executor:
        """Plans, carries out and undoes the repairs of the etcd with these `facts`."""
        save_history = partial(
            save_before_compaction, environment=self.environment, reporter=self.reporter, override=_QUOTA_REACHED
        )
        machine = Machine(self.host, self.disk, self.clock, facts.options, save_history)
        return Executor(
            machine, self._examine_during_repair, progress, has_driver=self.has_driver, data_dir=facts.selected_dir
        )

    def _examine_during_repair(self) -> tuple[Facts, Diagnosis]:
        """All checks judge a repair, whichever the user has selected."""
        with owning_etcd(isinstance(self.host, ManualHost)):
            facts = replace(self._gather(SilentProgress(), takes_vitals=False), open_repair="")
        return facts, diagnose_with(ALL, facts)

    def _gather(self, progress: Progress, *, takes_vitals: bool) -> Facts:
        return gather(
            lambda: replace(self.search(progress), takes_vitals=takes_vitals), self.host, self.clock, progress
        )
