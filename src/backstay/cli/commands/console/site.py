"""Build the console's `Site` from command-line options. `console` serves the site, and `status --html` writes its front
page to a file.
"""

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.backups.agent.status import ClusterStatus, judge
from backstay.cli.options.shared import chosen_files
from backstay.cli.output.reporter import Reporting
from backstay.console.pages.backups import status_page
from backstay.console.responses import Options, Words
from backstay.console.site import LIVE, Dataset, Site, Status, datasets_of
from backstay.console.templates import filled
from backstay.durable import LocalDisk, write_durable
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.other_terminal import other_terminal
from backstay.resolve.repositories import Access
from backstay.resolve.sources import NO_CACHE, Sources, find_repository
from backstay.runtime.clock import SystemClock
lazy from backstay.cli.output.repository_status import repository_statuses
lazy from backstay.config.model import Form
lazy from backstay.config.parser import load
lazy from backstay.jobs.status.configured import configured_statuses
lazy from backstay.jobs.status.repository import unconfigured_copy


def made_site(
    source: str,
    sources: Sources,
    settings: Settings,
    reporting: Reporting,
    *,
    options: Options = Options(),
    keys: Sequence[Path] = (),
    show_secrets: bool = False,
) -> Site:
    """Build the site for `source`, or for the clusters in backstay.toml if `source` is empty.

    Errors from opening a repository or the configuration are propagated.
    """
    access, cluster = sources.access, sources.cluster
    config = other_terminal(access).config
    if config and (access.config or not os.path.exists(source)) and source != LIVE:
        options = options._replace(repository=_with_config(options.repository, Path(config)))
    # Use an absolute path, because the displayed commands may be run from another directory.
    if os.path.exists(source):
        source = os.path.abspath(source)
    datasets = datasets_of(source, access, cluster, options) if source else _configured(access, cluster, options)
    status = _status_of(source, access, replace(reporting, quiet=True))
    return Site(datasets, sources, settings, status=status, keys=keys, show_secrets=show_secrets)


def write_status(
    target: Path,
    statuses: Sequence[ClusterStatus],
    source: str,
    cluster: str,
    access: Access,
    reporting: Reporting,
    words: Words,
) -> None:
    """Write `statuses` and the front page of each cluster to a single HTML file. Raise `TargetExists` if `target`
    already exists.
    """
    sources = Sources(resolve({}, {}), access, cluster=cluster, cache=NO_CACHE)
    page = status_page(made_site(source, sources, Settings(), reporting), statuses, words)
    write_durable(LocalDisk(), target, filled(page.template, page.values), mode=0o644)


def _configured(access: Access, cluster: str, options: Options) -> Sequence[Dataset]:
    """Return a console entry (`Dataset`) for each cluster in backstay.toml, or in a directory of configuration files.
    Each entry initially shows the cluster's first repository. Clusters that have only plain backups are skipped.
    """
    files = chosen_files(access.config)
    found: dict[str, Dataset] = {}
    for file in files:
        own = (
            options._replace(repository=_with_config(options.repository, file.absolute()))
            if len(files) > 1
            else options
        )
        for configured in load(file).clusters.values():
            repository = next((entry.name for entry in configured.repositories if entry.form is Form.REPOSITORY), None)
            if repository is not None and cluster in ("", configured.name):
                name = configured.name if configured.name not in found else f"{configured.name} ({file.stem})"
                found[name] = Dataset(
                    name, repository, own, configured.name, str(file), is_repository=True, has_all_copies=True
                )
    if not found:
        raise errors.Usage(
            f"`{files[0]}` does not define a repository for {f'the cluster `{cluster}`' if cluster else 'any cluster'}",
            next_step="specify a repository, a snapshot file or `live`",
        )
    return list(found.values())


def _with_config(options: Words, file: Path) -> Words:
    """Return `options` with `--config` set to `file`, replacing any directory of configuration files that the user specified."""
    index = options.index("--config") if "--config" in options else len(options)
    return (*options[:index], *options[index + 2 :], "--config", str(file))


def _status_of(source: str, access: Access, reporting: Reporting) -> Status:
    """Return a function that checks a cluster's backups against its objectives, as `backstay status` does."""

    def status(dataset: Dataset) -> ClusterStatus | None:
        if not source:
            own = replace(access, config=dataset.config)
            return next(iter(configured_statuses(chosen_files(own.config), dataset.cluster, 1.0, own, reporting)), None)
        found = find_repository(source, access)
        if found is None:
            return None
        try:
            return next(iter(repository_statuses(found[0], dataset.cluster, found[2], reporting)), None)
        except errors.BackstayError as problem:
            # The page shows the error alongside the backups that can still be read.
            return judge(dataset.name, None, [unconfigured_copy(found[0], problem)], SystemClock().now())

    return status
