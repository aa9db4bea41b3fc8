"""Decides which environment variables `deploy` saves for a host's systemd units. All functions are pure.

An operator's shell may contain a personal access key with more permissions than the host should have. After the first
deployment, a generic variable such as AWS_ACCESS_KEY_ID therefore never replaces a working credential. To replace one,
the operator must set the variable for a specific repository (NAME_FOR_REPO).
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.deploy.environment import TEMPORARY, storage_variables
from backstay.jobs.deploy.unit_variables import additions
from backstay.resolve.saved_credentials import (
    CREDENTIALS,
    for_storage,
    merge_variables,
    own_variable,
    own_variables,
)
from backstay.resolve.storage_credentials import general_variables, has_login
from backstay.runtime.variables import OWN_VARIABLE

_PROVIDERS = {"aws-kms": "s3"}
"""Maps each key management service to the storage provider whose credentials it uses."""


class Storage(NamedTuple):
    """One of the cluster's repositories. `is_locked_out` means that the repository is at a new location that this host
    cannot open with its saved credentials.
    """

    name: str
    scheme: str
    is_locked_out: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class CredentialRequest:
    """The inputs of `plan_credentials`."""

    saved: Mapping[str, str] = field(repr=False)
    given: Mapping[str, str] = field(repr=False)
    fallback: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The environment variables saved by `config init` or `copy --switch` on the administrator's machine. They may be
    out of date.
    """
    storages: Sequence[Storage]
    configured: Collection[str]
    """The names of all repositories in backstay.toml, including those of other clusters."""
    key_services: Collection[str] = ()
    dropped_schemes: Collection[str] = ()
    """The URL schemes of repositories that the host has used but that are no longer in backstay.toml."""
    is_first: bool = False


class CredentialPlan(NamedTuple):
    """The planned contents of the credentials file, as environment variables. Of the variables that the user supplied,
    `conflicts` lists the ones that conflict with saved values, and `ignored` lists the unsaved ones to warn about.
    """

    variables: dict[str, str]
    conflicts: tuple[str, ...] = ()
    ignored: tuple[str, ...] = ()


def of_repositories(variables: Mapping[str, str], names: Collection[str]) -> dict[str, str]:
    """Return `variables` without the repository-specific variables of any repository that is not in `names`."""
    suffixes = tuple(own_variable("", name) for name in names)
    return {name: text for name, text in variables.items() if not _is_own(name) or name.endswith(suffixes)}


def plan_credentials(request: CredentialRequest) -> CredentialPlan:
    """Compute the contents of the systemd units' credentials file after `deploy`."""
    names = [storage.name for storage in request.storages]
    given = of_repositories(request.given, names)
    saved = _without_dropped(request)
    if request.is_first:
        given = of_repositories(merge_variables(given, request.fallback), names)
    variables = dict(saved)
    for storage in request.storages:
        variables = _with_own(variables, storage, own_variables(given, storage.name))
    general = {name: text for name, text in given.items() if not _is_own(name)}
    conflicts: list[str] = []
    for scheme in CREDENTIALS:
        offered = general_variables(scheme, general)
        if not request.is_first:
            variables = _with_locked_out(variables, scheme, offered, request)
        if not has_login(scheme, offered) or _login(scheme, offered) == _login(scheme, variables):
            continue
        if _is_irrelevant(scheme, offered, variables, given, request):
            general = _without(general, offered)
        elif not request.is_first and (has_login(scheme, variables) or not _serves_keys(scheme, request)):
            conflicts += [name for name in CREDENTIALS[scheme] if offered.get(name) != variables.get(name)]
            general = _without(general, offered)
    if request.is_first:
        return CredentialPlan(merge_variables(general, variables))
    return _with_settings(variables, general, conflicts)


def changed_storages(storages: Sequence[Storage], old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    """Return the names of the repositories whose credentials or settings differ between `old` and `new`."""

    def used(variables: Mapping[str, str], storage: Storage) -> dict[str, str]:
        return general_variables(storage.scheme, for_storage(variables, storage.name))

    return [storage.name for storage in storages if used(old, storage) != used(new, storage)]


def conflict_error(conflicts: Sequence[str], storages: Sequence[Storage], file: Path) -> errors.BackstayError:
    """Return the error for generic environment variables that conflict with the saved credentials."""
    own = [
        own_variable(name, storage.name)
        for name in conflicts
        for storage in storages
        if storage_variables(storage.scheme, {name: ""})
    ]
    step = (
        f"to replace a repository's credentials, use repository-specific variables such as {own[0]}"
        if own
        else "edit the file"
    )
    return errors.Usage(
        f"the current environment and the saved credentials have different values for {', '.join(conflicts)}",
        where=str(file),
        why="`deploy` does not overwrite saved credentials from environment variables that are not specific to a "
        "repository, because such a variable may contain a personal key with broader permissions",
        next_step=f"{step}. To keep the saved values, unset the environment variables",
    )


def _with_settings(saved: dict[str, str], general: Mapping[str, str], conflicts: Sequence[str]) -> CredentialPlan:
    """Add the generic environment variables in `general` to the saved variables where this is allowed. The returned
    plan lists most variables that could not be added as conflicting or ignored.
    """
    variables = saved | additions(saved, general)
    differing = [name for name, text in general.items() if variables.get(name, text) != text]
    ignored = [name for name in general if name not in variables and name not in TEMPORARY]
    return CredentialPlan(variables, (*conflicts, *differing), tuple(ignored))


def _without_dropped(request: CredentialRequest) -> dict[str, str]:
    """Return the saved environment variables without the credentials of repositories that have been removed from backstay.toml."""
    variables = of_repositories(request.saved, request.configured)
    for scheme in request.dropped_schemes:
        if all(storage.scheme != scheme for storage in request.storages) and not _serves_keys(scheme, request):
            variables = _without(variables, _login_names(scheme))
    return variables


def _with_own(variables: Mapping[str, str], storage: Storage, own: Mapping[str, str]) -> dict[str, str]:
    """Return `variables` with one repository's environment variables (`own`) added. A new credential replaces the
    repository's old credential completely, so that none of the old credential's variables remain.
    """
    if has_login(storage.scheme, own):
        old = [own_variable(name, storage.name) for name in _login_names(storage.scheme)]
        variables = _without(variables, [name for name in old if variables.get(name)])
    return {**variables, **{own_variable(name, storage.name): text for name, text in own.items()}}


def _with_locked_out(
    variables: dict[str, str], scheme: str, offered: Mapping[str, str], request: CredentialRequest
) -> dict[str, str]:
    """Use a new generic credential (`offered`) only for the repositories that the saved credential cannot open. A
    credential is generic if the user did not supply it for a particular repository.
    """
    storages = [storage for storage in request.storages if storage.scheme == scheme]
    locked_out = [
        storage
        for storage in storages
        if storage.is_locked_out and not has_login(scheme, own_variables(request.given, storage.name))
    ]
    is_shared = locked_out != storages or _serves_keys(scheme, request)
    has_own = any(own_variables(variables, storage.name) for storage in storages)
    if locked_out and has_login(scheme, offered) and not is_shared and not has_own:
        return {**_without(variables, general_variables(scheme, variables)), **offered}
    for storage in locked_out:
        fallback = general_variables(scheme, for_storage(request.fallback, storage.name))
        new = offered if has_login(scheme, offered) else fallback
        if has_login(scheme, new):
            old = general_variables(scheme, for_storage(variables, storage.name))
            hidden = dict.fromkeys(old, "")  # Mask old settings, such as the previous provider's region.
            variables = _with_own(variables, storage, {**hidden, **new})
    return variables


def _is_irrelevant(
    scheme: str,
    offered: Mapping[str, str],
    variables: Mapping[str, str],
    given: Mapping[str, str],
    request: CredentialRequest,
) -> bool:
    """Check whether a generic credential (one that is not tied to a repository) does not need to be saved. There are
    two such cases:

    * Every repository was given its own credential, and no key management service needs the generic one.
    * The same credential is already saved for one of the repositories. This case does not apply to a first deployment
      that has no generic credential yet.
    """
    names = [storage.name for storage in request.storages if storage.scheme == scheme]
    has_own = [has_login(scheme, own_variables(given, name)) for name in names]
    if all(has_own) and not _serves_keys(scheme, request):
        return True
    if request.is_first and not has_login(scheme, variables):
        return False
    return any(_login(scheme, own_variables(variables, name)) == _login(scheme, offered) for name in names)


def _serves_keys(scheme: str, request: CredentialRequest) -> bool:
    return any(_PROVIDERS.get(service, service) == scheme for service in request.key_services)


def _login(scheme: str, variables: Mapping[str, str]) -> list[str]:
    return [variables.get(name, "") for name in CREDENTIALS[scheme]]


def _login_names(scheme: str) -> list[str]:
    return [*CREDENTIALS.get(scheme, ()), *storage_variables(scheme, dict.fromkeys(TEMPORARY, ""))]


def _is_own(name: str) -> bool:
    return OWN_VARIABLE in name and any(storage_variables(scheme, {name: ""}) for scheme in CREDENTIALS)


def _without(variables: Mapping[str, str], names: Collection[str]) -> dict[str, str]:
    return {name: text for name, text in variables.items() if name not in names}
