"""Select the environment variables that the systemd units need but do not inherit, such as object storage credentials,
passwords and proxy addresses.

`jobs.deploy.unit_variables` copies them from the user's shell into the units' `EnvironmentFile=`.
"""

import os
from collections.abc import Mapping

from backstay.backups.deploy.deployment import Deployment
from backstay.https.proxies import NO_PROXY_VARIABLES, PROXY_VARIABLES
from backstay.runtime.variables import OWN_VARIABLE

_OF_STORAGES = {
    "s3": ("AWS_",),
    "az": ("AZURE_",),
    "gs": ("GOOGLE_", "CLOUDSDK_"),
    "sftp": ("BACKSTAY_SFTP_",),
    "vault-transit": ("VAULT_",),
    "aws-kms": ("AWS_",),
}
"""The environment variable prefixes for each repository URL scheme or key management service."""
_PROXIES = (*PROXY_VARIABLES, *NO_PROXY_VARIABLES)
_ALERTS = ("BACKSTAY_ALERT", "BACKSTAY_PUSH_TO", "BACKSTAY_SMTP_USER", "BACKSTAY_SMTP_PASSWORD")
TEMPORARY = ("AWS_SESSION_TOKEN", "CLOUDSDK_AUTH_ACCESS_TOKEN", "GOOGLE_OAUTH_ACCESS_TOKEN")
"""Credentials that expire within hours."""
_OF_FILES = (
    "AWS_CA_BUNDLE",
    "AWS_CONFIG_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AZURE_FEDERATED_TOKEN_FILE",
    "BACKSTAY_SFTP_KEY",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "VAULT_CACERT",
    "VAULT_TOKEN_FILE",
)
"""The environment variables that contain file paths. Relative paths must be made absolute because a systemd unit has a
different working directory.
"""


def needed_variables(deployment: Deployment, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the entries of `environment` that are needed for alerts, metrics, and access to the repositories and etcd
    of `deployment`.
    """
    prefixes = tuple(prefix for scheme in deployment.credentials for prefix in _OF_STORAGES.get(scheme, ()))
    names = (*_ALERTS, *(_PROXIES if prefixes else ()), *(("BACKSTAY_PASSWORD",) if deployment.needs_password else ()))
    return {
        name: _with_absolute_path(name, text)
        for name, text in sorted(environment.items())
        if (text or OWN_VARIABLE in name) and (name in names or (prefixes and name.startswith(prefixes)))
    }


def _with_absolute_path(name: str, text: str) -> str:
    is_file = name.partition(OWN_VARIABLE)[0] in _OF_FILES and os.path.isfile(text)
    return os.path.abspath(text) if is_file else text


def storage_variables(scheme: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables in `environment` for the storage backend with the URL scheme `scheme`."""
    return {name: text for name, text in environment.items() if name.startswith(_OF_STORAGES.get(scheme, ()))}


def environment_file(variables: Mapping[str, str]) -> str:
    """Return the contents of a systemd `EnvironmentFile=`, with one assignment per line."""
    return "".join(f'{name}="{_escaped(text)}"\n' for name, text in variables.items())


def _escaped(text: str) -> str:
    for mark in ("\\", '"', "$", "`"):
        text = text.replace(mark, f"\\{mark}")
    return text
