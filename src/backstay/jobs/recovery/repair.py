"""Runs `doctor` on one host: examines it, plans a repair and applies it. The steps are the same with and without `--hosts`."""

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
"""The reason that a repair gives for compacting etcd even if some changes have not been archived. A repair compacts
etcd only when the quota has been reached, so this reason is always accurate.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class DoctorJob:
    """One run of `doctor`.

    * `search`: a callback that determines what to examine
    * `checks`: the checks to run
    * `skipped`: the codes of the findings to suppress
    * `has_driver`: whether the run was started with `--hosts`
    """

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
        """Gather facts about the host and diagnose them, without changing anything."""
        with owning_etcd(isinstance(self.host, ManualHost)):
            facts = self._gather(progress, takes_vitals=stalls.stalls in self.checks and not self.has_driver)
            diagnosis = diagnose_with(self.checks, facts, self.skipped)
        _log.info("the cause is `%s`; findings: %s", diagnosis.cause, [finding.code for finding in diagnosis.findings])
        return facts, diagnosis

    def executor(self, facts: Facts, progress: Progress) -> Executor:
        """Return the `Executor` that plans, applies and rolls back repairs for the etcd described by `facts`."""
        save_history = partial(
            save_before_compaction, environment=self.environment, reporter=self.reporter, override=_QUOTA_REACHED
        )
        machine = Machine(self.host, self.disk, self.clock, facts.options, save_history)
        return Executor(
            machine, self._examine_during_repair, progress, has_driver=self.has_driver, data_dir=facts.selected_dir
        )

    def _examine_during_repair(self) -> tuple[Facts, Diagnosis]:
        """Re-examine the host during a repair, running all checks regardless of the user's selection."""
        with owning_etcd(isinstance(self.host, ManualHost)):
            facts = replace(self._gather(SilentProgress(), takes_vitals=False), open_repair="")
        return facts, diagnose_with(ALL, facts)

    def _gather(self, progress: Progress, *, takes_vitals: bool) -> Facts:
        return gather(
            lambda: replace(self.search(progress), takes_vitals=takes_vitals), self.host, self.clock, progress
        )
