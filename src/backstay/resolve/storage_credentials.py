"""Tells apart the credentials of two storages, if a shell has only those of one: for a copy, and for a new repository."""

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
"""The names of the two sides of a copy in variables, such as AWS_ACCESS_KEY_ID_FOR_TARGET."""
_FEW_RETRIES = RetryPolicy(attempts=2, total_seconds=10)
_NEVER_HIDDEN = ("AWS_EC2_METADATA_DISABLED",)


def reaches(location: str, access: Access) -> bool:
    """Whether the storage at `location` answers a listing with these credentials."""
    try:
        with opened_store(location, access, _FEW_RETRIES) as store:
            store.list(object_names.TRUST)
    except errors.BackstayError:
        return False
    return True


def access_to_side(access: Access, side: str, location: str, other: str) -> Access:
    """The access to `location`, the `SOURCE` or `TARGET` of a copy whose `other` side may need other credentials.

    If only this side is in backstay.toml, the shell's credentials are meant for the other one, and this side uses its saved ones.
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
    """`access`, in which the shell's credentials belong to the repository `name` alone, if the `saved` ones do not reach it.

    `access` must have the configuration in which `name` is at `location`.
    """
    scheme = parse_location(location).scheme
    given = general_variables(scheme, access.environment)
    known = for_storage(saved, name)
    if not has_login(scheme, given) or not has_login(scheme, known) or own_variables(access.environment, name):
        return access
    others = _without_general(scheme, access.environment)
    if reaches(location, replace(access, environment={**others, **saved})):
        return access
    hidden = dict.fromkeys(general_variables(scheme, known), "")  # such as the region of the other provider
    own = {own_variable(variable, name): text for variable, text in (hidden | given).items()}
    return replace(access, environment={**others, **own})


def has_login(scheme: str, variables: Mapping[str, str]) -> bool:
    """Whether `variables` say who we are to a storage of this kind."""
    return any(map(variables.get, CREDENTIALS.get(scheme, ())))


def without_storage_variables(variables: Mapping[str, str]) -> dict[str, str]:
    """Return `variables` without the credentials and settings of any storage."""
    found = {name for scheme in CREDENTIALS for name in storage_variables(scheme, variables)} - set(_NEVER_HIDDEN)
    return {name: text for name, text in variables.items() if name not in found}


def general_variables(scheme: str, variables: Mapping[str, str]) -> dict[str, str]:
    """Return the credentials and settings for this kind of storage that are not limited to one repository."""
    found = storage_variables(scheme, variables)
    return {name: text for name, text in found.items() if OWN_VARIABLE not in name and name not in _NEVER_HIDDEN}


def _without_general(scheme: str, variables: Mapping[str, str]) -> dict[str, str]:
    general = general_variables(scheme, variables)
    return {name: text for name, text in variables.items() if name not in general}
