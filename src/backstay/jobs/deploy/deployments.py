"""Builds the `Deployment` of a cluster in backstay.toml, from which `deploy` generates manifests and systemd units."""

from pathlib import Path, PurePosixPath

from backstay import errors
from backstay.backups.deploy.deployment import (
    Deployment,
    longest_run,
    minutes_between_runs,
    service_namespace,
    timing_of,
)
from backstay.blobs.location import parse_location
from backstay.config.model import Cluster, Configuration
from backstay.config.objectives import promise_of, unkept_changes
from backstay.config.parser import load
from backstay.durable.mounts import share_mount_points
from backstay.resolve.repository_names import named_cluster
from backstay.runtime import machine


def deployment_of(path: Path, cluster: str, *, state: str, metrics: str, default_state: Path) -> Deployment:
    """Load the configuration file `path` and return the deployment for `cluster`, or for the only cluster if none is
    specified.

    Raises `Usage` or any error from `load`.
    """
    configuration = load(path)
    chosen = named_cluster(configuration, cluster, path)
    return deployment_from(
        configuration,
        chosen,
        path.read_bytes().decode("utf-8-sig"),
        state=state,
        metrics=metrics,
        default_state=default_state,
    )


def deployment_from(
    configuration: Configuration,
    chosen: Cluster,
    text: str = "",
    *,
    state: str = "",
    metrics: str = "",
    default_state: Path | None = None,
) -> Deployment:
    """Return the deployment for the cluster `chosen`. `text` is the source text of `configuration`. Raises `Usage`."""
    promise = promise_of(chosen)
    state = state or str(configuration.state_dir or default_state or machine.system_state())
    configured_metrics = PurePosixPath(configuration.metrics_dir) if configuration.metrics_dir else None
    rpo, schedule = chosen.tier.rpo.length, chosen.tier.schedule
    minutes = minutes_between_runs(promise.interval, rpo) if schedule is None else timing_of(schedule.cron)[0]
    return Deployment(
        cluster=chosen.name,
        configuration=text,
        minutes=minutes,
        longest=longest_run(rpo, None if schedule is None else schedule.cron),
        state=host_path(state, "--state-dir"),
        pki=tuple(PurePosixPath(file) for file in (chosen.cacert, chosen.cert, chosen.key) if file is not None),
        authorities=_authorities(chosen),
        places=_local_repositories(chosen),
        credentials=_schemes(chosen),
        needs_password=bool(chosen.user),
        companions=chosen.companions,
        metrics=host_path(metrics, "--metrics-dir") if metrics else configured_metrics,
        is_metrics_configured=not metrics,
        has_archive=chosen.tier.archive is not None,
        rpo=rpo,
        interval=promise.interval,
        schedule=str(schedule or ""),
        maintains=chosen.maintain,
        notices_deletions=chosen.notice_deletions,
        keeps_changes=chosen.tier.changes is not None,
        unkept_changes=unkept_changes(chosen),
        scratch=PurePosixPath(configuration.scratch_dir) if configuration.scratch_dir else None,
        shares=share_mount_points(),
        service_namespace=service_namespace(chosen.endpoints),
        tls_files=(str(chosen.cacert or ""), str(chosen.cert or ""), str(chosen.key or "")),
    )


def host_path(text: str, option: str) -> PurePosixPath:
    """Parse a path on the host. Raises `Usage` if it is relative or contains `..`."""
    path = PurePosixPath(text)
    if not path.is_absolute() or ".." in path.parts:
        raise errors.Usage(
            f"{option} must be an absolute path that does not contain `..`: {text!r}",
            next_step=f"specify {option} with a path that begins with `/` and does not contain `..`",
        )
    return path


def _local_repositories(cluster: Cluster) -> tuple[PurePosixPath, ...]:
    locations = [parse_location(repository.location) for repository in cluster.repositories]
    return tuple(PurePosixPath(location.path) for location in locations if location.scheme == "file")


def _authorities(cluster: Cluster) -> tuple[PurePosixPath, ...]:
    named = [parse_location(repository.location).parameters.get("ca", "") for repository in cluster.repositories]
    return tuple(PurePosixPath(path) for path in dict.fromkeys(named) if path)


def _schemes(cluster: Cluster) -> tuple[str, ...]:
    schemes = [parse_location(repository.location).scheme for repository in cluster.repositories]
    return tuple(dict.fromkeys(scheme for scheme in schemes if scheme != "file"))
