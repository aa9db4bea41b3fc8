"""The variables that a unit needs but systemd does not pass on: keys of object stores, passwords, and the address of a proxy.

`deploy systemd --start` copies them from the shell of the user into the `EnvironmentFile=` of the units.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from backstay import errors
from backstay.backups.deploy.deployment import Deployment
from backstay.durable import LocalDisk, write_durable
from backstay.host.discovery import systemd_syntax
from backstay.https.proxies import NO_PROXY_VARIABLES, PROXY_VARIABLES
from backstay.telemetry import Reporter
from backstay.text.encoding import decode_text, marked_encoding

_OF_STORAGES = {
    "s3": ("AWS_",),
    "az": ("AZURE_",),
    "gs": ("GOOGLE_", "CLOUDSDK_"),
    "sftp": ("BACKSTAY_SFTP_",),
    "vault-transit": ("VAULT_",),
    "aws-kms": ("AWS_",),
}
"""How the names of the variables begin, by the scheme of the location or the type of the key service."""
_PROXIES = (*PROXY_VARIABLES, *NO_PROXY_VARIABLES)
_ALERTS = ("BACKSTAY_ALERT", "BACKSTAY_PUSH_TO", "BACKSTAY_SMTP_USER", "BACKSTAY_SMTP_PASSWORD")
TEMPORARY = ("AWS_SESSION_TOKEN", "CLOUDSDK_AUTH_ACCESS_TOKEN", "GOOGLE_OAUTH_ACCESS_TOKEN")
"""Credentials that expire within hours."""


def save_variables(deployment: Deployment, environment: Mapping[str, str], file: Path, reporter: Reporter) -> None:
    """Save the variables that the units need and this shell has.

    An existing file stays as it is, because this shell may have a person's own key, with more rights. Differences are reported.
    """
    variables = needed_variables(deployment, environment)
    if file.exists():
        _check_variables(file)
        if missing := lacking(decode_text(file.read_bytes()), variables):
            reporter.warn(
                f"this shell has variables that {file} lacks: {', '.join(missing)}. If the backups need them, add "
                "them to the file"
            )
        saved = systemd_syntax.variables(file.read_bytes())
        if differing := [name for name, text in variables.items() if saved.get(name, text) != text]:
            reporter.warn(
                f"this shell and {file} differ in {', '.join(differing)}. The backups keep using the file: if the shell is "
                "right, correct the file, and run this command again"
            )
        return
    if not variables:
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    write_durable(LocalDisk(), file, environment_file(variables).encode(), mode=0o600)
    reporter.note(f"copied {', '.join(variables)} from this shell to {file}, which only root can read")
    if expiring := [name for name in TEMPORARY if name in variables]:
        reporter.warn(
            f"{expiring[0]} is temporary, and backups will fail when it expires: replace it with permanent credentials in {file}"
        )


def _check_variables(file: Path) -> None:
    """Refuse a file that systemd would not read completely, because it reports no error. Raises `USAGE`."""
    content = file.read_bytes()
    if marked_encoding(content):
        raise errors.USAGE.error(
            "the file begins with a byte-order mark, so systemd cannot read its first line, and may ignore variables",
            where=str(file),
            next_step="save the file as UTF-8 without a byte-order mark (BOM)",
        )
    for number, line in enumerate(decode_text(content).splitlines(), start=1):
        if line.split()[:1] == ["export"]:
            raise errors.USAGE.error(
                "systemd ignores lines that begin with `export`, so the backups would lack this variable",
                where=f"{file}:{number}",
                next_step="remove the word `export`: the line may contain only NAME=value",
            )


def needed_variables(deployment: Deployment, environment: Mapping[str, str]) -> dict[str, str]:
    """The variables in `environment` that alerts, metrics, and the storages and the etcd of `deployment`, use."""
    prefixes = tuple(prefix for scheme in deployment.credentials for prefix in _OF_STORAGES.get(scheme, ()))
    names = (*_ALERTS, *(_PROXIES if prefixes else ()), *(("BACKSTAY_PASSWORD",) if deployment.needs_password else ()))
    return {
        name: text
        for name, text in sorted(environment.items())
        if text and (name in names or (prefixes and name.startswith(prefixes)))
    }


def storage_variables(scheme: str, environment: Mapping[str, str]) -> dict[str, str]:
    """The credentials in `environment` for a storage whose location begins with `scheme`."""
    return {name: text for name, text in environment.items() if name.startswith(_OF_STORAGES.get(scheme, ()))}


def lacking(text: str, needed: Iterable[str]) -> list[str]:
    """The names in `needed` that an existing `EnvironmentFile=` with this text does not set.

    Without the temporary ones: beside the permanent key in the file, AWS would refuse both.
    """
    named = {line.partition("=")[0].strip() for line in text.splitlines()}
    return [name for name in needed if name not in named and name not in TEMPORARY]


def environment_file(variables: Mapping[str, str]) -> str:
    """The text of an `EnvironmentFile=`, one variable a line."""
    return "".join(f'{name}="{_escaped(text)}"\n' for name, text in variables.items())


def _escaped(text: str) -> str:
    for mark in ("\\", '"', "$", "`"):
        text = text.replace(mark, f"\\{mark}")
    return text
