"""Parse the location parameters that several storage backends share: the endpoint, boolean settings and the CA
certificate file.

Environment variables are passed in by the caller.
"""

from collections.abc import Mapping
from urllib.parse import urlsplit

from backstay import errors
from backstay.https.loopback import is_loopback
from backstay.runtime.small_files import read_small
lazy from backstay.https.tls import PEM_RULE, client_context, pem_text

_SWITCH = {"yes": True, "no": False, "true": True, "false": False}


def is_plain_http(endpoint: str, parameters: Mapping[str, str]) -> bool:
    """Check whether the endpoint uses plain HTTP. Raise `LocationInvalid` if it does, unless it is a loopback address
    or `allow-http=yes` is set.

    An empty `endpoint` means the cloud service's public endpoint, which uses HTTPS.
    """
    insists = switch(parameters, "allow-http", default=False)
    if not endpoint:
        if insists:
            raise invalid("`allow-http` requires the `endpoint` parameter")
        return False
    parts = urlsplit(endpoint)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.username is not None:
        is_host = "://" not in endpoint and "@" not in endpoint
        raise invalid(
            "`endpoint` must be a URL such as `https://s3.example.org`",
            f"use `endpoint=https://{endpoint}`" if is_host else "",
        )
    if parts.scheme == "http" and not insists and not is_loopback(parts.hostname):
        raise invalid(
            "the endpoint uses plain HTTP, so backups would be sent over an unencrypted connection",
            "use `https://`, or add the `allow-http=yes` parameter to the location to allow plain HTTP",
        )
    return parts.scheme == "http"


def first_of(environment: Mapping[str, str], *names: str) -> str:
    """Return the first non-empty value of the named environment variables, or an empty string if there is none."""
    return next((environment[name] for name in names if environment.get(name)), "")


def switch(parameters: Mapping[str, str], name: str, *, default: bool) -> bool:
    """Parse a boolean location parameter such as `yes` or `no`."""
    if name not in parameters:
        return default
    if parameters[name] not in _SWITCH:
        raise invalid(f"`{name}` must be `yes` or `no`")
    return _SWITCH[parameters[name]]


def authority_of(parameters: Mapping[str, str], environment: Mapping[str, str], *variables: str) -> bytes:
    """Return the PEM CA certificates from the file specified by `ca=` or an environment variable. An empty result means
    that the system CAs are used. Raise `StorageDenied` if the file is unusable.
    """
    path = parameters.get("ca") or first_of(environment, *variables)
    if not path:
        return b""
    what = "the `ca` parameter" if parameters.get("ca") else variables[0]
    try:
        content = pem_text(read_small(path))
    except OSError as problem:
        raise unreadable(what, path, problem) from problem
    try:
        client_context(authority_pem=content or "empty")  # An empty string would select the system CAs.
    except (OSError, ValueError) as problem:
        why = f"the file does not contain a readable PEM certificate (`-----BEGIN CERTIFICATE-----`); {PEM_RULE}"
        raise errors.StorageDenied(
            f"cannot use `{path}`, which is specified by {what}",
            where=path,
            why=why,
            next_step=f"correct {what}; the file must contain the CA certificate in PEM format",
        ) from problem
    return content.encode()


def invalid(why: str, next_step: str = "") -> errors.BackstayError:
    """Build the error for an invalid storage location. `parse_location` later adds the location with its secrets removed."""
    return errors.LocationInvalid("invalid storage location", why=why, next_step=next_step)


def unreadable(what: str, path: str, problem: OSError) -> errors.BackstayError:
    """Build the error for an unreadable file that is specified by an environment variable or location parameter."""
    return errors.StorageDenied(
        f"cannot read `{path}`, which is specified by {what}",
        where=path,
        why=problem.strerror or "",
        next_step=f"correct {what} or the file permissions",
    )
