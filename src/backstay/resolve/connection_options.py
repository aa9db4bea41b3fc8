"""Read the user's connection options from flags, `BACKSTAY_*` variables and `ETCDCTL_*` variables, in that order of
precedence.

`resolve` does not apply defaults, so None means "not specified". The `clusters` module then builds the client options
from these settings. Option names and meanings match etcdctl. As in etcdctl, `ETCDCTL_API` is ignored and an empty
environment variable is treated as unset.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from backstay import errors
from backstay.text.values import duration_seconds as duration_seconds
lazy from backstay.text.go_syntax import FALSE_WORDS, TRUE_WORDS

Flags = Mapping[str, tuple[str, ...]]
"""A mapping from option names, such as `dial_timeout`, to the values given for the corresponding flag, in order."""

PREFIXES = ("BACKSTAY_", "ETCDCTL_")


@dataclass(frozen=True, slots=True)
class ConnectionSettings:
    """The connection options that the user specified. `origins` records where each value came from, such as a flag."""

    endpoints: tuple[str, ...] | None = None
    cacert: str | None = None
    cert: str | None = None
    key: str | None = None
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    auth_jwt_token: str | None = field(default=None, repr=False)
    insecure_skip_tls_verify: bool | None = None
    insecure_transport: bool | None = None
    dial_timeout_seconds: float | None = None
    command_timeout_seconds: float | None = None
    keepalive_time_seconds: float | None = None
    keepalive_timeout_seconds: float | None = None
    discovery_srv: str | None = None
    discovery_srv_name: str | None = None
    insecure_discovery: bool | None = None
    origins: Mapping[str, str] = frozendict()
    remarks: tuple[str, ...] = ()
    """Warnings about settings that were specified but have no effect."""

    @property
    def names_etcd(self) -> bool:
        """Whether the user specified an etcd cluster through endpoints or a discovery domain."""
        return self.endpoints is not None or self.discovery_srv is not None

    @property
    def needs_password(self) -> bool:
        """Whether a user was specified without a password, in which case etcdctl prompts for it."""
        return self.user is not None and self.password is None

    def origin(self, name: str) -> str:
        """Return where `name` was set, such as a flag, or an empty string."""
        return self.origins.get(name, "")


@dataclass(frozen=True, slots=True)
class _Found:
    text: str
    origin: str
    rank: int  # Lower ranks take precedence, and flags have rank 0.


def resolve(flags: Flags, environment: Mapping[str, str]) -> ConnectionSettings:
    """Combine `flags` and `environment`. Raises `errors.Usage` for an invalid value."""
    found = {name: value for name in _NAMES if (value := _find(name, flags, environment)) is not None}
    _refuse_empty(found)
    given = {name: value for name, value in found.items() if value.text}
    remarks = (*_without_effect(given), *_unknown_variables(environment))
    user, password = _user_and_password(given)
    return ConnectionSettings(
        endpoints=_endpoints(given.get("endpoints")),
        cacert=_text(given.get("cacert")),
        cert=_text(given.get("cert")),
        key=_text(given.get("key")),
        user=user,
        password=password,
        auth_jwt_token=_text(given.get("auth_jwt_token")),
        insecure_skip_tls_verify=_truth(given.get("insecure_skip_tls_verify")),
        insecure_transport=_truth(given.get("insecure_transport")),
        dial_timeout_seconds=_seconds(given.get("dial_timeout")),
        command_timeout_seconds=_seconds(given.get("command_timeout")),
        keepalive_time_seconds=_seconds(given.get("keepalive_time")),
        keepalive_timeout_seconds=_seconds(given.get("keepalive_timeout")),
        discovery_srv=_text(given.get("discovery_srv")),
        discovery_srv_name=_text(given.get("discovery_srv_name")),
        insecure_discovery=_truth(given.get("insecure_discovery")),
        origins=frozendict({_field(name): value.origin for name, value in given.items()}),
        remarks=remarks,
    )


_DURATIONS = ("dial_timeout", "command_timeout", "keepalive_time", "keepalive_timeout")
_NAMES = (
    "endpoints", "cacert", "cert", "key", "user", "password", "auth_jwt_token",
    "insecure_skip_tls_verify", "insecure_transport", "discovery_srv", "discovery_srv_name", "insecure_discovery",
    *_DURATIONS,
)  # fmt: skip
_OTHER_VARIABLES = frozenset(
    {
        "api",
        "cluster",
        "debug",
        "hex",
        "max_recv_bytes",
        "max_request_bytes",
        "watch_key",
        "watch_range_end",
        "write_out",
    }
)
"""The other environment variables that etcdctl reads, which are unrelated to the connection."""


def _field(name: str) -> str:
    return f"{name}_seconds" if name in _DURATIONS else name


def _find(name: str, flags: Flags, environment: Mapping[str, str]) -> _Found | None:
    if given := flags.get(name):
        # If --endpoints is repeated, all its values are used, as in etcdctl. For every other option, only the last value is used.
        text = ",".join(given) if name == "endpoints" else given[-1]
        return _Found(text, f"--{name.replace('_', '-')}", 0)
    for rank, prefix in enumerate(PREFIXES, start=1):
        variable = prefix + name.upper()
        if text := environment.get(variable, ""):
            return _Found(text, variable, rank)
    return None


def _refuse_empty(found: Mapping[str, _Found]) -> None:
    """Reject an empty `--endpoints` value, because a script with an unset variable would otherwise connect to this host's etcd."""
    given = found.get("endpoints")
    if given is not None and given.rank == 0 and not given.text.strip(" ,"):
        step = "specify the address of an etcd member, or omit the option to use the etcd on this host"
        raise errors.Usage(f"{given.origin} is empty", where=given.origin, next_step=step)


def _without_effect(given: dict[str, _Found]) -> list[str]:
    """Resolve a conflict between endpoints and a discovery domain by dropping the setting with the lower precedence.
    Return a warning if one was dropped.

    Flags take precedence over environment variables, and `BACKSTAY_*` over `ETCDCTL_*`. In a tie, the discovery domain
    is kept.
    """
    endpoints, domain = given.get("endpoints"), given.get("discovery_srv")
    if endpoints is None or domain is None:
        return []
    counts, ignored = (endpoints, domain) if endpoints.rank < domain.rank else (domain, endpoints)
    del given["discovery_srv" if ignored is domain else "endpoints"]
    return [f"{ignored.origin} is ignored because {counts.origin} is set"]


def _unknown_variables(environment: Mapping[str, str]) -> list[str]:
    known = {f"ETCDCTL_{name.upper()}" for name in (*_NAMES, *_OTHER_VARIABLES)}
    unknown = sorted(name for name in environment if name.startswith("ETCDCTL_") and name not in known)
    return [
        f"{name} is ignored because etcdctl does not use this environment variable with the v3 API" for name in unknown
    ]


def _text(found: _Found | None) -> str | None:
    return found.text if found is not None else None


def _endpoints(found: _Found | None) -> tuple[str, ...] | None:
    if found is None:
        return None
    return tuple(part for text in found.text.split(",") if (part := text.strip())) or None


def _user_and_password(given: Mapping[str, _Found]) -> tuple[str | None, str | None]:
    user, password = given.get("user"), given.get("password")
    if user is None:
        return None, _text(password)
    # --user is NAME or NAME:PASSWORD. As in etcdctl, the value is not split at the colon if a password is given
    # separately. The exception is a password with lower precedence, such as one from an environment variable, which
    # NAME:PASSWORD overrides.
    if password is not None and (password.rank <= user.rank or ":" not in user.text):
        return user.text, password.text
    name, colon, inline = user.text.partition(":")
    return name, inline if colon else None


def _truth(found: _Found | None) -> bool | None:
    if found is None:
        return None
    if found.text in TRUE_WORDS:
        return True
    if found.text in FALSE_WORDS:
        return False
    raise errors.Usage(f"{found.text!r} is not a valid boolean", where=found.origin, next_step="use `true` or `false`")


def _seconds(found: _Found | None) -> float | None:
    if found is None:
        return None
    try:
        return duration_seconds(found.text)
    except ValueError as error:
        raise errors.Usage(
            str(error), where=found.origin, next_step="specify a duration such as 5s, 1m30s or 500ms"
        ) from None


def password_required(connection: ConnectionSettings) -> ConnectionSettings:
    """Return `connection`, or raise `Usage` if it specifies a user without a password."""
    if not connection.needs_password:
        return connection
    raise errors.Usage(
        f"user {connection.user!r} was specified without a password",
        where=connection.origin("user"),
        why="backstay cannot prompt for a password here",
        next_step="set BACKSTAY_PASSWORD or ETCDCTL_PASSWORD, or pass --password (`password=` in Python)",
    )
