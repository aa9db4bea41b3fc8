"""Provides AWS credentials for S3, Object Lock and KMS, from the access key in the environment or else from botocore.

botocore supports most of the `aws` command's sources: profiles, SSO, roles, `credential_process`, IRSA, Pod Identity
and instance roles. It runs in a child process (`botocore_credentials`), because it only reads settings from
`os.environ` and because a credential helper may hang.
"""

import json
import logging
import os
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from threading import Lock
from urllib.parse import urlsplit

from backstay.https.loopback import is_loopback
from backstay.https.proxies import direct_hosts
from backstay.runtime.child_processes import python_command, python_environment
from backstay.runtime.clock import Clock
from backstay.telemetry.redaction import register_secret

_log = logging.getLogger(__name__)
_RENEW_BEFORE = timedelta(minutes=5)
_TIMEOUT_SECONDS = 120
_FILES = {"AWS_CONFIG_FILE": "config", "AWS_SHARED_CREDENTIALS_FILE": "credentials"}
_CREDENTIAL_SERVICES = "127.0.0.1,169.254.169.254,[fd00:ec2::254]"
"""The hosts that serve instance role credentials over plain HTTP, which must not pass through a proxy. They are listed
individually because botocore ignores address ranges in `no_proxy`.
"""
_DOMAINS = {
    "cn-": "amazonaws.com.cn",
    "eusc-": "amazonaws.eu",
    "us-isob-": "sc2s.sgov.gov",
    "us-isof-": "csp.hci.ic.gov",
    "us-iso-": "c2s.ic.gov",
    "eu-isoe-": "cloud.adc-e.uk",
}
"""AWS domains by region name prefix. All other regions use amazonaws.com.

They are hard-coded because obstore needs the S3 endpoint on every scheduled run, and a run with nothing to do must not
pay the cost of importing botocore.
"""


class NoCredentials(Exception):
    """No credentials were found. The message contains the reason."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """An access key. Temporary keys also have a session `token`."""

    key_id: str
    secret: str = field(repr=False)
    token: str = field(default="", repr=False)

    def __post_init__(self) -> None:
        register_secret(self.secret, self.token)


@dataclass(frozen=True, slots=True)
class ExpiringCredentials:
    """Credentials with their expiry time, which is None for a long-term key. `region` and `settings` come from the AWS profile."""

    credentials: Credentials
    until: datetime | None = None
    region: str = ""
    settings: Mapping[str, str] = field(default_factory=dict)


class AwsCredentials:
    """A thread-safe provider of the AWS credentials for `environment`. The credentials are looked up on first use."""

    def __init__(self, environment: Mapping[str, str], clock: Clock, *, region: str = "") -> None:
        self._environment = environment
        self._clock = clock
        self._region = region or environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION", "")
        self._lock = Lock()
        self._cached: ExpiringCredentials | None = None
        self.own: Credentials | None = None
        """The access key from the environment, or None if botocore must look up the credentials."""
        if key := environment.get("AWS_ACCESS_KEY_ID"):
            token = environment.get("AWS_SESSION_TOKEN", "")
            self.own = Credentials(key, environment.get("AWS_SECRET_ACCESS_KEY", ""), token)
            self._cached = ExpiringCredentials(self.own)

    def region(self) -> str:
        """Return the explicitly configured region, falling back to the environment, the profile and then us-east-1."""
        return self._region or (self._profile and self._profile.region) or "us-east-1"

    def endpoint(self, service: str) -> str:
        """Return the custom endpoint URL for `service` from the environment or the profile, or "" to use the default
        AWS endpoint.
        """
        names = (f"AWS_ENDPOINT_URL_{service.upper()}", "AWS_ENDPOINT_URL")
        if given := next(filter(None, map(self._environment.get, names)), ""):
            return given
        if self._profile is None or self.is_on("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"):
            return ""
        return next(filter(None, map(self._profile.settings.get, names)), "")

    def s3_address(self) -> str:
        """Return the AWS endpoint URL for S3."""
        name = "s3-fips" if self.is_on("AWS_USE_FIPS_ENDPOINT") else "s3"
        dual_stack = ".dualstack" if self.is_on("AWS_USE_DUALSTACK_ENDPOINT") else ""
        region = self.region()
        domain = next((domain for prefix, domain in _DOMAINS.items() if region.startswith(prefix)), "amazonaws.com")
        return f"https://{name}{dual_stack}.{region}.{domain}"

    def ca_bundle(self) -> str:
        """Return the CA bundle path from the environment or the profile, or "" to use the system CAs."""
        return os.path.expanduser(self._setting("AWS_CA_BUNDLE"))

    def is_on(self, name: str) -> bool:
        """Check whether the environment variable `name` or the corresponding profile setting is true."""
        return self._setting(name).lower() == "true"

    def _setting(self, name: str) -> str:
        return self._environment.get(name) or (self._profile.settings.get(name, "") if self._profile else "")

    @cached_property
    def _profile(self) -> ExpiringCredentials | None:
        """The AWS profile's credentials and settings. Profile settings are ignored when the access key comes from the
        environment, because that key may belong to another server.
        """
        variables = self._variables()
        usual = os.path.join(variables.get("HOME") or os.path.expanduser("~"), ".aws")
        paths = (variables.get(name, os.path.join(usual, file)) for name, file in _FILES.items())
        if any(os.path.isfile(os.path.expanduser(path)) for path in paths):
            with suppress(NoCredentials):  # The first request will report the error.
                return self.current()
        return None

    def current(self) -> ExpiringCredentials:
        """Return valid credentials, refreshing them a few minutes before they expire.

        If the refresh fails, the cached credentials are used until they expire. Raises `NoCredentials`.
        """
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
        """Build the environment for the botocore child process.

        A `credential_process` may need any environment variable, so variables are passed through, except for Python
        settings and the secrets of backstay and etcd.
        """
        given = self._environment
        # Some variables restrict where botocore searches for credentials. Copy them from this process's environment,
        # because the environment passed by the caller may not include them.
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
            "no_proxy": f"{direct_hosts(given)},{_CREDENTIAL_SERVICES}",
            **({"AWS_DEFAULT_REGION": self._region} if self._region else {}),
        }


def _ask_botocore(variables: Mapping[str, str]) -> ExpiringCredentials:
    sts = urlsplit(variables.get("AWS_ENDPOINT_URL_STS") or variables.get("AWS_ENDPOINT_URL", ""))
    if "AWS_WEB_IDENTITY_TOKEN_FILE" in variables and sts.scheme == "http" and not is_loopback(sts.hostname or ""):
        raise NoCredentials(f"the connection to {sts.hostname} uses plain HTTP, so the token would be sent unencrypted")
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
        raise NoCredentials(f"the credential lookup timed out after {_TIMEOUT_SECONDS} seconds") from None
    except OSError, subprocess.CalledProcessError, ValueError:
        raise NoCredentials("cannot run botocore to look up AWS credentials") from None
    if "error" in answer:
        raise NoCredentials(answer["error"])
    _log.info("using AWS credentials from %s (expiry: %s)", answer["method"], answer["until"] or "none")
    return ExpiringCredentials(
        credentials=Credentials(answer["key"], answer["secret"], answer["token"]),
        until=datetime.fromisoformat(answer["until"]) if answer["until"] else None,
        region=answer["region"],
        settings=answer["settings"],
    )
