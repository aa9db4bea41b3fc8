"""The child process of `aws_credentials`: prints as JSON the credentials that botocore finds, or why there are none."""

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
    """Raises the errors of botocore."""
    if file := os.environ.pop("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", ""):  # botocore refuses a line break at its end
        os.environ["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = Path(file).read_text("ascii").strip()
    session = botocore.session.Session()
    credentials = session.get_credentials()
    if credentials is None:
        return {"error": "no credentials were provided, and this machine does not have an IAM role"}
    frozen = credentials.get_frozen_credentials()
    # botocore has no public name for the time. `aws configure export-credentials` reads the same attribute.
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
    """What the profile says about the connections to services, by the names of the variables that would override it."""
    profile = session.get_scoped_config()
    settings = {f"AWS_{name.upper()}": profile[name] for name in (*_OF_ADDRESSES, "ca_bundle") if name in profile}
    for service, own in session.full_config.get("services", {}).get(profile.get("services"), {}).items():
        settings[f"AWS_ENDPOINT_URL_{service.upper()}"] = own.get("endpoint_url", "")
    return settings


if __name__ == "__main__":
    try:
        answer = find_credentials()
    except botocore.exceptions.MissingDependencyException:  # its own text advises pip, which cannot add to backstay
        answer = {"error": _NEEDS_AWS}
    except botocore.exceptions.ConfigParseError as problem:
        answer = {
            "error": f"{problem}. The file must be in INI format with unique [sections], encoded as UTF-8 without a byte-order mark"
        }
    except Exception as problem:  # botocore also passes on the errors of files, of JSON and of helper programs
        answer = {"error": " ".join(str(problem).split())[:500] or type(problem).__name__}
    json.dump(answer, sys.stdout)
