"""Starts or ends an alert silence for a cluster, updating its repositories, its audit log and this host's metrics."""

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.metrics import AGENT, exposition, silence_samples, with_sample
from backstay.backups.agent.metrics_export import push, update_textfile
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.deploy.deployment import metrics_name
from backstay.backups.deploy.installed_options import installed_options
from backstay.backups.deploy.systemd_install import UNITS
from backstay.config.model import Cluster, Configuration
from backstay.durable import LocalDisk
from backstay.jobs.backup.audit_record import record_action, repositories_of
from backstay.jobs.backup.silences import current_silence
from backstay.repository.notes.silence import Silence, is_misdated, put_silence
from backstay.repository.record.entries import Entry, Kind
from backstay.resolve.repositories import Access
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry import Reporter

_SECONDS = 30.0


class SilenceResult(NamedTuple):
    """The result of setting a silence: the silence itself, the repositories that stored it, and the errors from the others."""

    silence: Silence
    stored: Sequence[str]
    failures: Mapping[str, errors.BackstayError]
    is_published: bool = True
    """False if this host has metrics that could not be updated."""
    misdated_in: Sequence[str] = ()
    """The repositories whose clock disagrees with the silence's timestamp."""


class _Stored(NamedTuple):
    silence: Silence
    is_misdated: bool


def silenced_repositories(cluster: Cluster, access: Access) -> list[RepositoryCopy]:
    """Return the repositories in which a silence for `cluster` is stored. Raises `Usage` if there are none."""
    if copies := repositories_of(cluster, access):
        return copies
    raise errors.Usage(
        f"a silence must be stored in a backup repository, but {cluster.name} has none because it is backed up only "
        "to plain files",
        next_step="silence the alerts in your alerting system instead",
    )


def set_silence(
    configuration: Configuration, cluster: Cluster, silence: Silence, access: Access, reporter: Reporter
) -> SilenceResult:
    """Store the alert silence in each of the cluster's repositories. The call succeeds if at least one repository
    stores it, and otherwise raises the first error.
    """
    jobs = {copy.name: partial(_put, copy, silence) for copy in silenced_repositories(cluster, access)}
    answers = ThreadedWorkers().work(jobs, _SECONDS)
    stored = {name: answer for name, answer in answers.items() if isinstance(answer, _Stored)}
    failures = {name: answer for name, answer in answers.items() if isinstance(answer, errors.BackstayError)}
    if not stored:
        raise next(iter(failures.values()))
    silence = next(iter(stored.values())).silence
    is_published = _publish(configuration, cluster.name, silence, access, reporter)
    current_silence(
        cluster, access, silence.time
    )  # Cache the silence locally so that it applies even if the storage becomes unreachable.
    until = silence.until if silence.until > silence.time else None
    entry = Entry(kind=Kind.SILENCE, time=silence.time, until=until, reason=silence.reason)
    record_action(entry, [cluster], access, reporter, skipped=failures)
    misdated_in = [name for name, answer in stored.items() if answer.is_misdated]
    return SilenceResult(silence, list(stored), failures, is_published, misdated_in)


def _put(copy: RepositoryCopy, silence: Silence) -> _Stored:
    with copy.opened() as repository:
        stored = put_silence(repository, copy.cluster, silence, copy.state_of(repository).signing_key())
        return _Stored(stored, is_misdated(repository.store, copy.cluster, stored))


def _publish(configuration: Configuration, cluster: str, silence: Silence, access: Access, reporter: Reporter) -> bool:
    """Add the alert silence to the metrics that the last scheduled run published. This cannot be left to the next run,
    because the host may be shut down before then.
    """
    samples = silence_samples(cluster, silence)

    def with_silence(text: str) -> str:
        for sample in samples:
            text = with_sample(text, sample)
        return text

    actions = []
    if directory := installed_options(cluster, access.root / UNITS).metrics_dir or configuration.metrics_dir:
        file = Path(directory) / metrics_name(cluster, is_maintainer=False)
        actions.append(partial(update_textfile, LocalDisk(), file, with_silence))
    if configuration.push_to:
        group = ("cluster", cluster), ("role", AGENT)
        actions.append(partial(push, configuration.push_to, group, exposition(samples), replace=False))
    is_published = True
    for action in actions:
        try:
            action()
        except errors.BackstayError as problem:
            reporter.warn(
                f"the Prometheus metrics will not reflect this change until the next run: {problem}",
                code=problem.kind.code,
            )
            is_published = False
    return is_published
