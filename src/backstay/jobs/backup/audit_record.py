"""Records an operator's action in a cluster's audit log. The log is not encrypted, so entries do not include names read
from etcd.
"""

import getpass
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from backstay import errors
from backstay.config.model import Cluster
from backstay.etcd.connection_options import ConnectionOptions
from backstay.repository.record.entries import Entry
from backstay.resolve.configured_backups import clusters_at
from backstay.resolve.repositories import Access
from backstay.telemetry import Reporter, SilentReporter
lazy from backstay.backups.agent.record_spool import send_entries
lazy from backstay.backups.agent.repository_destination import RepositoryCopy
lazy from backstay.etcd.client import Client
lazy from backstay.jobs.backup.destinations import Wiring, promised_to
lazy from backstay.resolve.signing_keys import signing_keys
lazy from backstay.runtime.workers import ThreadedWorkers

NOT_RECORDED = "this action was not added to the audit log"
_SECONDS = 20.0


def operator_name(environment: Mapping[str, str]) -> str:
    """Return the name of the user who ran this command. Under sudo, this is the invoking user."""
    with suppress(OSError):
        return environment.get("SUDO_USER") or getpass.getuser()
    return "unknown"


def repositories_of(cluster: Cluster, access: Access) -> list[RepositoryCopy]:
    """Return the repositories of `cluster`, excluding plain-file destinations. Opening them does not print warnings."""
    wiring = replace(Wiring.of(access, SilentReporter()), keys=signing_keys((), access.environment))
    return [copy for copy in wiring.copies(cluster, promised_to(cluster)) if isinstance(copy, RepositoryCopy)]


def clusters_of_etcd(options: ConnectionOptions, access: Access) -> list[Cluster]:
    """Return the clusters in backstay.toml that correspond to this etcd.

    All member URLs are compared, because the user may have specified a different member than the configuration does.
    """
    urls = [str(endpoint) for endpoint in options.endpoints]
    with suppress(errors.BackstayError):
        if (configuration := access.find_configuration()) is None:
            return []
        with suppress(errors.BackstayError), Client(options) as client:
            members = client.cluster.members(linearizable=False).members
            urls += [url for member in members for url in member.client_urls]
        return clusters_at(configuration, urls)
    return []


def record_action(
    entry: Entry, clusters: Sequence[Cluster], access: Access, reporter: Reporter, skipped: Collection[str] = ()
) -> None:
    """Add `entry` and the current user's name to the audit log in each repository of `clusters`, except those in
    `skipped`.

    Failures are reported instead of raised, because the action has already been performed.
    """
    if not clusters:
        reporter.note(f"Note: {NOT_RECORDED} because the cluster is not defined in any backstay.toml on this host")
    entries = [replace(entry, user=operator_name(access.environment))]
    for cluster in clusters:
        try:
            own = access if (configuration := access.find_configuration()) is None else access.of(configuration)
            copies = repositories_of(cluster, own)
        except errors.BackstayError as problem:
            reporter.warn(f"{NOT_RECORDED}: {problem}")
            continue
        if not copies:
            reporter.note(f"Note: {NOT_RECORDED} because {cluster.name} is backed up only to plain files")
        jobs = {copy.name: partial(send_entries, copy, entries) for copy in copies if copy.name not in skipped}
        for name, result in ThreadedWorkers().work(jobs, _SECONDS).items():
            if result is not True:
                why = result.what if isinstance(result, errors.BackstayError) else "the entry could not be stored"
                reporter.warn(f"{NOT_RECORDED} of {name}: {why}")
