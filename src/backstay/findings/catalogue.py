"""Look up the declaration of a finding by its code."""

from functools import cache

from backstay.errors.findings import FindingKind, Route
lazy from backstay.findings import (
    backup_contents,
    backups,
    doctor_cluster,
    doctor_control_plane,
    doctor_host,
    doctor_storage,
    etcd_files,
    kubernetes,
    repositories,
    snapshots,
)


@cache
def catalogue() -> frozendict[str, FindingKind]:
    """Return every kind of finding, keyed by its code."""
    modules = (
        backup_contents,
        backups,
        doctor_cluster,
        doctor_control_plane,
        doctor_host,
        doctor_storage,
        etcd_files,
        kubernetes,
        repositories,
        snapshots,
    )
    values = (value for module in modules for value in vars(module).values())
    return frozendict({value.code: value for value in values if isinstance(value, FindingKind)})


def route_of(code: str) -> Route:
    """Return the alert routing for a finding code, or the default routing for any other code, such as an error code."""
    kind = catalogue().get(code)
    return Route() if kind is None else kind.route
