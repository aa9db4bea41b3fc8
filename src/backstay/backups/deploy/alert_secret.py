"""The Kubernetes Secret that stores confidential alert receivers. The backstay.toml in the ConfigMap refers to this Secret."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from backstay.backups.agent.alert_references import is_secret
from backstay.text.file_references import POD_SECRETS, reference_to, referenced_file

ALERTS = POD_SECRETS / "backstay-alerts"


class AlertSecret(NamedTuple):
    """The alert configuration for pods that read their alert receivers from a Secret. `settings` holds the `alert`
    values to use in the pods, and `keys` maps each key of the Secret to the original value.
    """

    settings: tuple[str, ...]
    keys: Mapping[str, str]


def alert_secret(settings: Iterable[str]) -> AlertSecret:
    """Move confidential alert receivers into the Secret. A setting that is confidential or refers to a file on the host
    is replaced with a reference to a key in the Secret.
    """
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
