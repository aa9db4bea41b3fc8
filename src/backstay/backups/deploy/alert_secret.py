"""The Kubernetes Secret with the secret alert receivers, to which backstay.toml in the ConfigMap refers."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from backstay.backups.agent.alert_references import is_secret
from backstay.text.file_references import POD_SECRETS, reference_to, referenced_file

ALERTS = POD_SECRETS / "backstay-alerts"


class AlertSecret(NamedTuple):
    """The values of `alert` for the pods, and the original value behind each key of the Secret."""

    settings: tuple[str, ...]
    keys: Mapping[str, str]


def alert_secret(settings: Iterable[str]) -> AlertSecret:
    """Replace each secret receiver, and each reference to a file of a host, by a reference to a key of the Secret."""
    result = []
    keys = {}
    for number, setting in enumerate(settings, start=1):
        file = referenced_file(setting)
        if file is not None and file.parent == ALERTS:
            keys[file.name] = setting
            result.append(setting)
        elif is_secret(setting) or (file is not None and not file.is_relative_to(POD_SECRETS)):
            keys[f"alert-{number}"] = setting
            result.append(reference_to(ALERTS / f"alert-{number}"))
        else:
            result.append(setting)
    return AlertSecret(tuple(result), keys)
