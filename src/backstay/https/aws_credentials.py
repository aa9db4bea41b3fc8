"""AWS credentials for buckets, their locks and KMS: the key in the environment, or else whatever botocore finds.

botocore has the rules of the `aws` command: profiles, SSO, roles, `credential_process`, IRSA, Pod Identity and the machine's role.
It runs in a child process (`botocore_credentials`), because it reads only `os.environ`, and a helper program may hang.
"""

from __future__ import annotations

import json
import logging
import os
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from threading import Lock
from urllib.parse import urlsplit

from backstay.https.credential_variables import tidied
from backstay.https.loopback import is_loopback
from backstay.https.signature_v4 import Credentials
from backstay.runtime.child_processes import python_command, python_environment
from backstay.runtime.clock import Clock
from backstay.telemetry.redaction import register_secret

_log = logging.getLogger(__name__)
_RENEW_BEFORE = timedelta(minutes=5)
_TIMEOUT_SECONDS = 120
_FILES = ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE")


class NoCredentials(Exception):
    """No credentials were found; the text gives the reason."""


@dataclass(frozen=True, slots=True)
class ExpiringCredentials:
    """Credentials and their expiry time; a permanent key has none. `region` is that of the profile, or empty."""

    credentials: Credentials
    until: datetime | None = None
    region: str = ""


class AwsCredentials:
    """The credentials for `environment`. The first call looks them up. Thread-safe."""

    def __init__(self, environment: Mapping[str, str], clock: Clock, *, region: str = "") -> None:
        self._environment = environment = tidied(environment)
        self._clock = clock
        self._region = region or environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION", "")
        self._lock = Lock()
        self._cached: ExpiringCredentials | None = None
        self.own: Credentials | None = None
        """The key in the environment; None if botocore must find credentials."""
        if key := environment.get("AWS_ACCESS_KEY_ID"):
            token = environment.get("AWS_SESSION_TOKEN", "")
            self.own = Credentials(key, environment.get("AWS_SECRET_ACCESS_KEY", ""), token)
            self._cached = ExpiringCredentials(self.own)

    def region(self) -> str:
        """The given region, else that of the environment, else that of the profile."""
        if self._region:
            return self._region
        variables = self._variables()
        usual = os.path.join(variables.get("HOME") or os.path.expanduser("~"), ".aws", "config")
        if os.path.isfile(variables.get("AWS_CONFIG_FILE", usual)):
            with suppress(NoCredentials):  # the first request reports it
                return self.current().region or "us-east-1"
        return "us-east-1"

    def current(self) -> ExpiringCredentials:
        """Credentials that stay valid for some minutes, or at least are valid now. Raises `NoCredentials`."""
        with self._lock:
            cached = self._cached
            now = self._clock.now()
            if cached is None or (cached.until is not None and cached.until - _RENEW_BEFORE <= now):
                try:
                    cached = self._cached = _ask_botocore(self._variables())
                except NoCredentials:
                    if cached is None or cached.until is None or cached.until <= now:
                        raise
            return cached

    def _variables(self) -> dict[str, str]:
        """The environment for botocore. A `credential_process` may need any variable, except the secrets of backstay and etcd."""
        given = self._environment
        # A program may pass only some variables. Its process still decides where botocore may look.
        inherited = ("AWS_EC2_METADATA_DISABLED", *(() if "HOME" in given else _FILES))
        return {
            "AWS_METADATA_SERVICE_TIMEOUT": "2",
            **python_environment(),
            **{name: os.environ[name] for name in inherited if name in os.environ},
            **{
                name: text
                for name, text in given.items()
                if text and not name.startswith(("BACKSTAY_", "ETCD", "PYTHON"))
            },
            **({"AWS_DEFAULT_REGION": self._region} if self._region else {}),
        }


def _ask_botocore(variables: Mapping[str, str]) -> ExpiringCredentials:
    sts = urlsplit(variables.get("AWS_ENDPOINT_URL_STS") or variables.get("AWS_ENDPOINT_URL", ""))
    if "AWS_WEB_IDENTITY_TOKEN_FILE" in variables and sts.scheme == "http" and not is_loopback(sts.hostname or ""):
        raise NoCredentials(f"{sts.hostname} is reached by plain http: the token would cross the network in plain text")
    try:
        done = subprocess.run(
            python_command("backstay.https.botocore_credentials"),
            env=variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_TIMEOUT_SECONDS,
            check=True,
        )
        answer = json.loads(done.stdout)
    except subprocess.TimeoutExpired:
        raise NoCredentials(f"the search for credentials did not end within {_TIMEOUT_SECONDS} seconds") from None
    except (OSError, subprocess.CalledProcessError, ValueError):
        raise NoCredentials("botocore, which finds AWS credentials, cannot be started") from None
    if "error" in answer:
        raise NoCredentials(answer["error"])
    for secret in filter(None, (answer["secret"], answer["token"])):
        register_secret(secret)
    _log.info("AWS credentials come from %s, and expire at %s", answer["method"], answer["until"] or "no time")
    return ExpiringCredentials(
        credentials=Credentials(answer["key"], answer["secret"], answer["token"]),
        until=datetime.fromisoformat(answer["until"]) if answer["until"] else None,
        region=answer["region"],
    )


# --- domains ---
#
# The domain of AWS' services in a region.


_DOMAINS = {
    "cn-": "amazonaws.com.cn",
    "eusc-": "amazonaws.eu",
    "us-isob-": "sc2s.sgov.gov",
    "us-isof-": "csp.hci.ic.gov",
    "us-iso-": "c2s.ic.gov",
    "eu-isoe-": "cloud.adc-e.uk",
}
"""The domains by the beginning of the region's name. All other regions use amazonaws.com."""


def domain_of(region: str) -> str:
    """The domain behind `SERVICE.REGION.`."""
    return next((domain for prefix, domain in _DOMAINS.items() if region.startswith(prefix)), "amazonaws.com")
