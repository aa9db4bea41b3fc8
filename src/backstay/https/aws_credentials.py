"""AWS credentials for buckets, their locks and KMS. The first row that applies decides:

    AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN     a key
    AWS_ROLE_ARN, AWS_WEB_IDENTITY_TOKEN_FILE                       the role of a pod, from STS
    AWS_PROFILE, AWS_SHARED_CREDENTIALS_FILE                        a key that `aws configure` has saved
    AWS_CONTAINER_CREDENTIALS_FULL_URI or ..._RELATIVE_URI          the role of a pod (EKS Pod Identity) or of an ECS task
    none of them                                                    the role of the machine, unless AWS_EC2_METADATA_DISABLED=true
    ~/.aws/credentials                                              a saved key, if the machine has no role

Temporary credentials expire after some hours; they are renewed before that.
"""

from __future__ import annotations

import configparser
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from threading import Lock
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from backstay.https.backoff import with_retries
from backstay.https.connection import HttpResponse
from backstay.https.credential_variables import tidied
from backstay.https.loopback import is_loopback
from backstay.https.request import NoAnswer, exchange
from backstay.https.signature_v4 import Credentials
from backstay.runtime.clock import Clock
from backstay.runtime.small_files import read_small
from backstay.text.encoding import decode_leniently

TASK_ADDRESS = "http://169.254.170.2"
MACHINE_ADDRESS = "http://169.254.169.254"
_POD_HOSTS = ("169.254.170.23", "169.254.170.2", "fd00:ec2::23")
"""The agents of EKS and ECS answer at these hosts. AWS' tools send a token over plain http only to them and to localhost."""
_ROLE_PATH = "/latest/meta-data/iam/security-credentials/"
_PATIENCE_SECONDS = 2.0
"""A short timeout, because outside AWS nothing answers at the address of the metadata service."""
_EARLIER = timedelta(minutes=5)
_FIELD = re.compile(rb"<(AccessKeyId|SecretAccessKey|SessionToken|Expiration)>([^<]+)</")


class NoCredentials(Exception):
    """No credentials were found; the text gives the reason."""


@dataclass(frozen=True, slots=True)
class Lent:
    """Credentials and their expiry time; a permanent key has none."""

    credentials: Credentials
    until: datetime | None = None


class AwsCredentials:
    """The credentials for `environment`. The first call looks them up. Thread-safe."""

    def __init__(self, environment: Mapping[str, str], clock: Clock, *, region: str = "") -> None:
        environment = tidied(environment)
        self._environment, self._clock = environment, clock
        self._region = region or environment.get("AWS_REGION") or environment.get("AWS_DEFAULT_REGION") or "us-east-1"
        self._lock = Lock()
        self._lent: Lent | None = None
        self.own: Credentials | None = None
        """The key in the environment; None if a role must be used."""
        if key := environment.get("AWS_ACCESS_KEY_ID"):
            token = environment.get("AWS_SESSION_TOKEN", "")
            self.own = Credentials(key, environment.get("AWS_SECRET_ACCESS_KEY", ""), token)

    def current(self) -> Lent:
        """Credentials that stay valid for some minutes, or at least are valid now. Raises `NoCredentials`."""
        with self._lock:
            lent, now = self._lent, self._clock.now()
            if lent is None or (lent.until is not None and lent.until - _EARLIER <= now):
                try:
                    lent = self._lent = self._find()
                except NoCredentials:
                    if lent is None or lent.until is None or lent.until <= now:
                        raise
            return lent

    def _find(self) -> Lent:
        given = self._environment
        if self.own is not None:
            return Lent(self.own)
        role, file = given.get("AWS_ROLE_ARN"), given.get("AWS_WEB_IDENTITY_TOKEN_FILE")
        if role and file:
            return self._of_web_identity(role, file)
        if any(map(given.get, CHOICES)) and (saved := self._saved()) is not None:
            return saved
        if address := given.get("AWS_CONTAINER_CREDENTIALS_FULL_URI"):
            return self._of_container(address)
        if path := given.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"):
            return self._of_container(TASK_ADDRESS + path)
        try:
            if given.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true":
                raise NoCredentials("there is neither a key nor a role, and AWS_EC2_METADATA_DISABLED is set")
            return self._of_machine(given.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") or MACHINE_ADDRESS)
        except NoCredentials:
            # The saved key comes last, because a backup that used the machine's role must not change to another key.
            if (saved := self._saved()) is not None:
                return saved
            raise

    def _saved(self) -> Lent | None:
        try:
            key = saved_key(self._environment)
        except ValueError as problem:
            raise NoCredentials(str(problem)) from None
        return Lent(key) if key is not None else None

    def _of_web_identity(self, role: str, file: str) -> Lent:
        given = self._environment
        asked = {
            "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
            "RoleSessionName": given.get("AWS_ROLE_SESSION_NAME", "backstay"), "WebIdentityToken": _token(file),
        }  # fmt: skip
        usual = f"https://sts.{self._region}.{domain_of(self._region)}"
        address = given.get("AWS_ENDPOINT_URL_STS") or given.get("AWS_ENDPOINT_URL") or usual
        if urlsplit(address).scheme != "https" and not is_loopback(urlsplit(address).hostname or ""):
            raise NoCredentials(f"{address} is plain http: the token would cross the network in plain text")
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        authority = given.get("AWS_CA_BUNDLE", "")
        answer = self._ask("POST", address, headers, urlencode(asked).encode(), authority=authority)
        fields = {name.decode(): value.decode("ascii", "replace") for name, value in _FIELD.findall(answer.body)}
        if answer.status != 200:
            raise NoCredentials(f"STS gave no credentials for the role {role}: it answered {answer.status}")
        return _lent(fields, "SessionToken", "STS")

    def _of_container(self, address: str) -> Lent:
        parts, given = urlsplit(address), self._environment
        host = parts.hostname or ""
        if parts.scheme != "https" and host not in _POD_HOSTS and not is_loopback(host):
            raise NoCredentials(f"AWS_CONTAINER_CREDENTIALS_FULL_URI uses plain http for {host}")
        file = given.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "")
        token = _token(file) if file else given.get("AWS_CONTAINER_AUTHORIZATION_TOKEN", "")
        answer = self._ask("GET", address, {"Authorization": token} if token else {})
        if answer.status != 200:
            raise NoCredentials(f"the credentials agent of this container answered {answer.status}")
        return _lent(_json(answer), "Token", "the credentials agent of this container")

    def _of_machine(self, address: str) -> Lent:
        address, what = address.rstrip("/"), "this machine's role"
        ticket = self._ask("PUT", f"{address}/latest/api/token", {"X-aws-ec2-metadata-token-ttl-seconds": "300"})
        headers = {"X-aws-ec2-metadata-token": ticket.body.decode("ascii", "replace")} if ticket.status == 200 else {}
        names = self._ask("GET", address + _ROLE_PATH, headers)
        name = names.body.decode("ascii", "replace").split("\n", 1)[0].strip()
        if names.status != 200 or not name:
            raise NoCredentials("no credentials were given, and this machine has no role")
        answer = self._ask("GET", f"{address}{_ROLE_PATH}{quote(name)}", headers)
        if answer.status != 200:
            raise NoCredentials(f"there are no credentials for {what}: status {answer.status}")
        return _lent(_json(answer), "Token", what)

    def _ask(
        self, method: str, address: str, headers: Mapping[str, str], body: bytes = b"", *, authority: str = ""
    ) -> HttpResponse:
        seconds = _PATIENCE_SECONDS if urlsplit(address).scheme == "http" else 10.0
        try:
            return with_retries(
                lambda: exchange(method, address, body, headers, authority=authority, timeout=seconds), self._clock
            )
        except NoAnswer as problem:
            why = f"{urlsplit(address).netloc}, which provides roles, does not answer: {problem}"
            raise NoCredentials(f"no credentials were given, and {why}") from problem


def _token(file: str) -> str:
    try:
        return read_small(file).decode("ascii").strip()
    except (OSError, UnicodeDecodeError) as problem:
        raise NoCredentials(f"the token file {file} cannot be read: {type(problem).__name__}") from problem


def _json(answer: HttpResponse) -> dict[str, Any]:
    try:
        found = json.loads(answer.body)
    except (ValueError, RecursionError):
        found = None
    return found if isinstance(found, dict) else {}


def _lent(fields: Mapping[str, Any], token: str, who: str) -> Lent:
    key, secret = fields.get("AccessKeyId"), fields.get("SecretAccessKey")
    if not isinstance(key, str) or not isinstance(secret, str):
        raise NoCredentials(f"the answer of {who} has no key")
    try:
        until = (
            datetime.fromisoformat(str(fields["Expiration"]).replace("Z", "+00:00")) if "Expiration" in fields else None
        )
    except ValueError:
        until = None
    if until is not None and until.tzinfo is None:
        until = until.replace(tzinfo=UTC)
    return Lent(Credentials(key, secret, str(fields.get(token) or "")), until)


# --- the credentials file ---
#
# Reads the key that `aws configure` has saved: in ~/.aws/credentials, or in the file AWS_SHARED_CREDENTIALS_FILE.
#
# AWS_PROFILE names the section of the file; without it, the section is `[default]`.


CHOICES = ("AWS_SHARED_CREDENTIALS_FILE", "AWS_PROFILE")
"""Variables with which a user chooses a key in a file."""


def saved_key(environment: Mapping[str, str]) -> Credentials | None:
    """The saved key; None without a file, or if the section has no key. Raises `ValueError` for a file that cannot be read."""
    named, home = environment.get(CHOICES[0], ""), environment.get("HOME", "")
    if not named and not home:
        return None
    path = Path(named).expanduser() if named else Path(home) / ".aws" / "credentials"
    if not named and not path.exists():
        return None
    section = environment.get(CHOICES[1]) or "default"
    parser = configparser.RawConfigParser(strict=False)
    try:
        parser.read_file(decode_leniently(read_small(path)).splitlines())
    except OSError as problem:
        raise ValueError(f"{path} cannot be read: {type(problem).__name__}") from None
    except configparser.MissingSectionHeaderError:
        raise ValueError(f"{path} has no line [{section}] above its keys") from None
    except configparser.Error:
        raise ValueError(f"{path} has a line that is neither [NAME] nor NAME = VALUE") from None
    if not parser.has_section(section):
        raise ValueError(f"{path} has no section [{section}]; it has: {', '.join(parser.sections()) or 'none'}")
    found = parser[section]
    key, secret = found.get("aws_access_key_id", ""), found.get("aws_secret_access_key", "")
    return Credentials(key, secret, found.get("aws_session_token", "")) if key and secret else None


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
