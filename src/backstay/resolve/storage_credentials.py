"""Determine which of two storage locations the shell's credentials belong to when copying or adding a repository."""

from collections.abc import Mapping
from dataclasses import replace

from backstay import errors
from backstay.backups.deploy.environment import storage_variables
from backstay.blobs.location import parse_location
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.repository import object_names
from backstay.resolve.repositories import Access, opened_store
from backstay.resolve.saved_credentials import CREDENTIALS, for_storage, own_variable, own_variables
from backstay.runtime.variables import OWN_VARIABLE

SOURCE = "source"
TARGET = "target"
"""The suffixes that identify the source and target of `backstay copy` in environment variables, such as
`AWS_ACCESS_KEY_ID_FOR_TARGET`.
"""
_FEW_RETRIES = RetryPolicy(attempts=2, total_seconds=10)
_NEVER_HIDDEN = ("AWS_EC2_METADATA_DISABLED",)


def reaches(location: str, access: Access) -> bool:
    """Check whether the storage at `location` can be listed with these credentials."""
    try:
        with opened_store(location, access, _FEW_RETRIES) as store:
            store.list(object_names.TRUST)
    except errors.BackstayError:
        return False
    return True


def access_to_side(access: Access, side: str, location: str, other: str) -> Access:
    """Return the access settings for either the source or the target of a copy, which may need different credentials.

    If only one of the two is listed in backstay.toml, the credentials in the shell are assumed to be for the unlisted
    one. The listed repository then uses its saved credentials, provided that they work.
    """
    suffixes = (own_variable("", SOURCE), own_variable("", TARGET))
    has_own = bool(own_variables(access.environment, side))
    variables = for_storage(access.environment, side)
    access = replace(
        access, environment={name: text for name, text in variables.items() if not name.endswith(suffixes)}
    )
    if has_own:
        return access
    scheme = parse_location(location).scheme
    is_ambiguous = scheme == parse_location(other).scheme and has_login(scheme, access.environment)
    if not is_ambiguous or not access.storage_name(location) or access.storage_name(other):
        return access
    saved = replace(access, environment=_without_general(scheme, access.environment))
    return saved if has_login(scheme, saved.credentials(location)) and reaches(location, saved) else access


def with_own_credentials(access: Access, name: str, location: str, saved: Mapping[str, str]) -> Access:
    """Return the access settings for the new repository `name`, which the configuration in `access` must define at
    `location`.

    The credentials already stored on this host (`saved`) are tried first. If they cannot access the repository, the
    shell's credentials are used. These are converted to per-repository variables so that they do not affect other
    repositories.
    """
    scheme = parse_location(location).scheme
    given = general_variables(scheme, access.environment)
    known = for_storage(saved, name)
    if not has_login(scheme, given) or not has_login(scheme, known) or own_variables(access.environment, name):
        return access
    others = _without_general(scheme, access.environment)
    if reaches(location, replace(access, environment={**others, **saved})):
        return access
    # Unset saved settings that may not apply, such as the other provider's region.
    hidden = dict.fromkeys(general_variables(scheme, known), "")
    own = {own_variable(variable, name): text for variable, text in (hidden | given).items()}
    return replace(access, environment={**others, **own})


def has_login(scheme: str, variables: Mapping[str, str]) -> bool:
    """Check whether `variables` contains credentials for this type of storage."""
    return any(map(variables.get, CREDENTIALS.get(scheme, ())))


def without_storage_variables(variables: Mapping[str, str]) -> dict[str, str]:
    """Return `variables` without any storage credentials or settings, except for the variables in `_NEVER_HIDDEN`."""
    found = {name for scheme in CREDENTIALS for name in storage_variables(scheme, variables)} - set(_NEVER_HIDDEN)
    return {name: text for name, text in variables.items() if name not in found}


def general_variables(scheme: str, variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables that apply to all storage of this type rather than to one repository, except for
    those listed in `_NEVER_HIDDEN`.
    """
    found = storage_variables(scheme, variables)
    return {name: text for name, text in found.items() if OWN_VARIABLE not in name and name not in _NEVER_HIDDEN}


def _without_general(scheme: str, variables: Mapping[str, str]) -> dict[str, str]:
    general = general_variables(scheme, variables)
    return {name: text for name, text in variables.items() if name not in general}
