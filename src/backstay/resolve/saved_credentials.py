"""Load the credentials that `deploy systemd` saved for the systemd units. Commands also need them because sudo does not
pass on environment variables.
"""

import contextlib
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from backstay.backups.deploy.deployment import deployment_name
from backstay.blobs.location import Location, parse_location
from backstay.config.model import Configuration
from backstay.runtime.variables import OWN_VARIABLE
lazy from backstay.host.discovery import systemd_syntax
lazy from backstay.https.proxies import NO_PROXY_VARIABLES, PROXY_VARIABLES

CREDENTIALS = {
    "s3": ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE"),
    "az": (
        "AZURE_STORAGE_KEY",
        "AZURE_STORAGE_ACCOUNT_KEY",
        "AZURE_STORAGE_SAS_TOKEN",
        "AZURE_STORAGE_CONNECTION_STRING",
        "AZURE_CLIENT_SECRET",
        "AZURE_FEDERATED_TOKEN_FILE",
    ),
    "gs": ("GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_OAUTH_ACCESS_TOKEN", "CLOUDSDK_AUTH_ACCESS_TOKEN"),
    "sftp": ("BACKSTAY_SFTP_KEY", "BACKSTAY_SFTP_PASSWORD"),
    "vault-transit": ("VAULT_TOKEN", "VAULT_TOKEN_FILE"),
}
"""The environment variables that contain credentials for each provider. Settings such as the region or endpoint are not
included.
"""
_PARTS = {"AWS_SESSION_TOKEN": "AWS_ACCESS_KEY_ID", "AZURE_CLIENT_ID": "AZURE_CLIENT_SECRET"}
"""Environment variables that must come from the same source (the shell or the saved settings) as their provider's
credentials. Each one maps to a variable in `CREDENTIALS`, which is used only to identify the provider.
"""


def merge_variables(given: Mapping[str, str], saved: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables in `given`, with the missing ones filled in from `saved`. A provider's
    credentials are taken entirely from one or the other, because the provider would reject a mixture.
    """
    return _merged(without_saved_own(given, saved), saved)


def without_saved_own(given: Mapping[str, str], saved: Mapping[str, str]) -> dict[str, str]:
    """Return the shell's environment variables (`given`) without those that have already been saved for one specific
    repository.

    After `config add`, the shell still contains the new repository's credentials. They would override the shared
    credentials saved for the other repositories and make those repositories inaccessible. If no shared credentials are
    saved, there is no conflict and nothing is removed.
    """
    given = dict(given)
    for repository in {name.partition(OWN_VARIABLE)[2] for name in saved}:
        own = own_variables(saved, repository)
        for names in CREDENTIALS.values():
            login = [given.get(name, "") for name in names]
            if any(login) and login == [own.get(name, "") for name in names] and any(map(saved.get, names)):
                given = {name: text for name, text in given.items() if own.get(name) != text}
    return given


def _merged(given: Mapping[str, str], saved: Mapping[str, str]) -> dict[str, str]:
    given = {name: text for name, text in given.items() if text or name not in saved or OWN_VARIABLE in name}
    saved = dict(saved)
    for names in (*CREDENTIALS.values(), PROXY_VARIABLES, NO_PROXY_VARIABLES):
        parts = [part for part, whole in _PARTS.items() if whole in names]
        if any(map(given.get, names)):
            saved = {name: text for name, text in saved.items() if name not in (*names, *parts)}
        elif any(map(saved.get, names)):
            given = {name: text for name, text in given.items() if name not in parts}
    return {**saved, **given}


def own_variable(name: str, repository: str) -> str:
    """Return the name of the environment variable that overrides `name` for one repository, such as
    `AWS_ACCESS_KEY_ID_FOR_FAR`.
    """
    return f"{name}{OWN_VARIABLE}{re.sub(r'[^A-Z0-9]', '_', repository.upper())}"


def own_variables(variables: Mapping[str, str], repository: str) -> dict[str, str]:
    """Return the environment variables that are specific to `repository`, with the repository suffix removed from their names."""
    suffix = own_variable("", repository)
    return {name.removesuffix(suffix): text for name, text in variables.items() if repository and name.endswith(suffix)}


def for_storage(variables: Mapping[str, str], repository: str) -> Mapping[str, str]:
    """Return `variables` with the overrides for `repository` applied. An empty override unsets the general variable."""
    own = own_variables(variables, repository)
    return {name: text for name, text in _merged(own, variables).items() if own.get(name) != ""}


def with_saved_variables(
    environment: Mapping[str, str], files: Iterable[Path], *, is_configured: bool = True
) -> Mapping[str, str]:
    """Return `environment`, supplemented with the variables in the given environment files. Earlier files take
    precedence.

    Credentials in the shell are normally ignored if they have been saved for one specific repository. To use them
    anyway for storage that is not listed in backstay.toml, set `is_configured` to False.
    """
    merge = merge_variables if is_configured else _merged
    for file in files:
        with contextlib.suppress(OSError, ValueError):  # Only root can read these files.
            environment = merge(environment, systemd_syntax.variables(file.read_bytes()))
    return environment


def describe_origin(names: Sequence[str], environment: Mapping[str, str], files: Sequence[Path]) -> str:
    """Describe where the environment variables in `names` came from, or return an empty string if none is set.

    In a systemd unit, `environment` already contains the values from the unit's file.
    """

    def chosen(variables: Mapping[str, str]) -> dict[str, str]:
        return {name: variables[name] for name in names if variables.get(name)}

    used = chosen(with_saved_variables(environment, files))
    if not used:
        return ""
    saved = {file: values for file in files if (values := chosen(with_saved_variables({}, [file])))}
    subject = " and ".join(used)
    if same := next((file for file, values in saved.items() if values == used), None):
        return f"{subject} came from {same}"
    return f"{subject} came from the environment" + "".join(f", not from {file}" for file in saved)


def deployments_using(configuration: Configuration, location: Location) -> list[str]:
    """Return the names of the deployments that store backups at `location`, followed by deployments that use the same
    bucket or server.
    """
    places = [
        (parse_location(place), deployment_name(cluster.name))
        for cluster in configuration.clusters.values()
        for place in cluster.places.values()
    ]
    storage = (location.scheme, location.host)
    nearby = [name for place, name in places if place.host and (place.scheme, place.host) == storage]
    return [*(name for place, name in places if place == location), *nearby]
