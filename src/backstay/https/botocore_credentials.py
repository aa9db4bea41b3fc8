"""The child process started by `aws_credentials`. It prints the credentials that botocore finds, or an error, as JSON."""

import json
import os
import sys
from datetime import UTC
from pathlib import Path

import botocore.exceptions
import botocore.session

_NEEDS_AWS = (
    "backstay cannot directly read credentials of this type, such as those created by `aws login`. To read them "
    "through the AWS CLI, use a separate profile that sets `credential_process = aws configure export-credentials "
    "--profile NAME`"
)
_OF_ADDRESSES = ("endpoint_url", "use_fips_endpoint", "use_dualstack_endpoint", "ignore_configured_endpoint_urls")


def find_credentials() -> dict[str, object]:
    """Look up credentials with botocore and return them as a JSON-serialisable dict. botocore's exceptions are propagated."""
    # Botocore rejects a token with a trailing newline.
    if file := os.environ.pop("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", ""):
        os.environ["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = Path(file).read_text("ascii").strip()
    session = botocore.session.Session()
    credentials = session.get_credentials()
    if credentials is None:
        return {"error": "no credentials were provided, and this machine does not have an IAM role"}
    frozen = credentials.get_frozen_credentials()
    # botocore has no public API for the expiry time. `aws configure export-credentials` reads the same private
    # attribute.
    until = getattr(credentials, "_expiry_time", None)
    return {
        "key": frozen.access_key,
        "secret": frozen.secret_key,
        "token": frozen.token or "",
        "until": until.astimezone(UTC).isoformat() if until is not None else "",
        "region": session.get_config_variable("region") or "",
        "method": credentials.method,
        "settings": _address_settings(session),
    }


def _address_settings(session: botocore.session.Session) -> dict[str, str]:
    """Return the profile's endpoint and CA settings, keyed by the names of the corresponding environment variables."""
    profile = session.get_scoped_config()
    settings = {f"AWS_{name.upper()}": profile[name] for name in (*_OF_ADDRESSES, "ca_bundle") if name in profile}
    for service, own in session.full_config.get("services", {}).get(profile.get("services"), {}).items():
        settings[f"AWS_ENDPOINT_URL_{service.upper()}"] = own.get("endpoint_url", "")
    return settings


if __name__ == "__main__":
    try:
        answer = find_credentials()
    except botocore.exceptions.MissingDependencyException:
        # botocore's message suggests running pip, which cannot add packages to a backstay installation.
        answer = {"error": _NEEDS_AWS}
    except botocore.exceptions.ConfigParseError as problem:
        answer = {
            "error": f"{problem}. The file must be in INI format with unique [sections], encoded as UTF-8 without a byte-order mark"
        }
    except Exception as problem:  # botocore also propagates I/O, JSON and credential helper errors.
        answer = {"error": " ".join(str(problem).split())[:500] or type(problem).__name__}
    json.dump(answer, sys.stdout)
