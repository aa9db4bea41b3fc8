"""Validate raw settings and convert them to `ServerSettings`.

Where etcd only warns about a setting, the result includes a notice with the same text. `--advertise-client-urls`
defaults to the listen URLs, whereas etcd requires both settings. Another difference from etcd is that port 0 selects
any free port.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from backstay import errors
from backstay.server.calls.options import UNLIMITED_STREAMS, CallOptions
from backstay.server.settings.flag_table import FEATURE_GATES, FLAGS
from backstay.server.settings.flag_types import Flag, FlagSupport, FlagType, Given, Notice
from backstay.server.settings.server_settings import (
    DEFAULT_CLIENT_URL,
    HOUR,
    AutoCompaction,
    CompactionMode,
    LogFormat,
    LogLevel,
    LogSettings,
    ServerSettings,
)
from backstay.server.settings.tls import ONLY_IN_FILES, read_tls
from backstay.server.settings.value_parsers import Texts
from backstay.text import go_syntax
from backstay.text.go_syntax import Url

_LONGEST_ELECTION = 50_000
_HEARTBEATS_PER_ELECTION = 5
_BCRYPT_COSTS = range(4, 32)
_EVERYWHERE = ("0.0.0.0", "::", "")
_UNSAFE = "fsync is disabled, so a power failure will lose acknowledged writes"


class Resolved(NamedTuple):
    """The validated settings and the related messages to log."""

    settings: ServerSettings
    notices: tuple[Notice, ...]


def resolve(given: Mapping[str, Given]) -> Resolved:
    """Validate the raw settings and build `ServerSettings`. May raise `SettingInvalid`, `SettingUnsupported` or
    `SeveralMembersWanted`.
    """
    texts, notices = Texts(given), list[Notice]()
    for name in given:
        if name in FLAGS:
            _check_support(FLAGS[name], texts, notices)
        elif name != ONLY_IN_FILES:
            raise errors.SettingInvalid(f"`{name}` is not an etcd setting", where=texts.origin(name))
    _check_times(texts)
    _check_gates(texts)
    name = texts.text("name")
    peers = texts.urls("initial-advertise-peer-urls")
    _check_cluster(texts, name, peers)
    listening = texts.listening("listen-client-urls")
    http, metrics = texts.listening("listen-client-http-urls"), texts.listening("listen-metrics-urls")
    tls = read_tls(texts, given, (*listening, *http), metrics, notices)
    settings = ServerSettings(
        data_directory=Path((texts.text("data-dir") if texts.has("data-dir") else "") or f"{name}.etcd"),
        name=name,
        listen_client_urls=listening,
        listen_client_http_urls=http,
        listen_metrics_urls=metrics,
        advertise_client_urls=_advertised(texts, listening),
        peer_urls=tuple(url.text for url in peers),
        cluster_token=texts.text("initial-cluster-token"),
        joins_existing=texts.text("initial-cluster-state") == "existing",
        tls=tls,
        snapshot_count=texts.number("snapshot-count") or int(FLAGS["snapshot-count"].default),
        quota_bytes=texts.number("quota-backend-bytes"),
        max_operations=texts.number("max-txn-ops"),
        calls=CallOptions(
            max_request_bytes=texts.number("max-request-bytes"),
            max_concurrent_streams=_streams(texts),
            keepalive_min_seconds=texts.seconds("grpc-keepalive-min-time"),
            keepalive_interval_seconds=texts.seconds("grpc-keepalive-interval"),
            keepalive_timeout_seconds=texts.seconds("grpc-keepalive-timeout"),
            extensive_metrics=texts.text("metrics") == "extensive",
            slow_call_seconds=texts.seconds("warning-unary-request-duration"),
        ),
        auto_compaction=_auto_compaction(texts),
        **_auth(texts, notices),
        serves_gateway=texts.switch("enable-grpc-gateway"),
        cors_origins=texts.words("cors"),
        host_names=texts.words("host-whitelist") or ("*",),
        log=LogSettings(
            LogLevel(texts.text("log-level")),
            LogFormat(texts.text("log-format")),
            _log_outputs(texts),
        ),
        election_timeout_seconds=texts.number("election-timeout") / 1000,
        progress_interval_seconds=texts.seconds("watch-progress-notify-interval"),
        waits_for_disk=not texts.switch("unsafe-no-fsync"),
    )
    if not settings.waits_for_disk:
        notices.append(Notice(_UNSAFE, fields={"flag": "--unsafe-no-fsync"}))
    return Resolved(settings, tuple(notices))


def _check_support(flag: Flag, texts: Texts, notices: list[Notice]) -> None:
    """Validate a flag's value. Raise an error if the value is unsupported, and add a notice if a non-default value has
    no effect.
    """
    name, text = flag.name, texts.text(flag.name)
    if flag.choices and text not in flag.choices:
        allowed = ", ".join(choice or "an empty value" for choice in flag.choices)
        raise texts.invalid(name, f"{text!r} is not one of the allowed values: {allowed}")
    value: object = text
    if flag.kind is FlagType.SWITCH:
        value = texts.switch(name)
    elif flag.kind in (FlagType.NUMBER, FlagType.SIGNED):
        value = texts.number(name) if name != "max-concurrent-streams" else value
    elif flag.kind is FlagType.DURATION:
        value = texts.seconds(name)
    elif flag.kind is FlagType.URLS:
        texts.urls(name)
    default = value == go_syntax.switch(flag.default) if flag.kind is FlagType.SWITCH else text == flag.default
    if default or flag.standing is FlagSupport.SUPPORTED:
        return
    if flag.standing is FlagSupport.REFUSED:
        raise errors.SettingUnsupported(
            f"`--{name}={text}` is not supported",
            where=texts.origin(name),
            why=f"`backstay serve` does not implement this etcd feature: {flag.meaning}",
            next_step=flag.remark,
        )
    if flag.etcd_error:
        notices.append(Notice(flag.etcd_error, warns=False))
    fields = {"flag": name, name: value, "reason": flag.remark}
    notices.append(Notice("the setting has no effect in backstay", warns=False, fields=fields))


def _check_times(texts: Texts) -> None:
    heartbeat, election = texts.number("heartbeat-interval"), texts.number("election-timeout")
    for name, value in (("heartbeat-interval", heartbeat), ("election-timeout", election)):
        if not value:
            raise texts.invalid(name, "it must be greater than 0")
    if _HEARTBEATS_PER_ELECTION * heartbeat > election:
        raise texts.invalid(
            "election-timeout", f"{election} ms is less than 5 times the heartbeat interval of {heartbeat} ms"
        )
    if election > _LONGEST_ELECTION:
        raise texts.invalid("election-timeout", f"{election} ms exceeds the maximum of {_LONGEST_ELECTION} ms")


def _check_cluster(texts: Texts, name: str, peers: tuple[Url, ...]) -> None:
    """Validate `--initial-cluster` if it is set. It must list only this member, with the member's advertised peer URLs."""
    if not texts.has("initial-cluster") or not texts.text("initial-cluster"):
        return
    members: dict[str, set[Url]] = {}
    for part in texts.text("initial-cluster").split(","):
        member, equals, text = part.strip().partition("=")
        if not equals or not member:
            raise texts.invalid("initial-cluster", f"{part.strip()!r} is not in the format NAME=PEER-URL")
        try:
            members.setdefault(member, set()).add(go_syntax.url(text))
        except ValueError as problem:
            raise texts.invalid("initial-cluster", str(problem)) from None
    if len(members) > 1:
        raise errors.SeveralMembersWanted(
            f"--initial-cluster lists {len(members)} members: {', '.join(members)}",
            where=texts.origin("initial-cluster"),
            why="`backstay serve` always runs as a single member",
        )
    if name not in members:
        raise texts.invalid(
            "initial-cluster",
            f"the initial cluster does not contain this member ({name!r})",
            f"use --initial-cluster={name}={','.join(url.text for url in peers)}, or omit the flag",
        )
    if members[name] != set(peers):
        raise texts.invalid(
            "initial-cluster",
            f"its URLs for {name!r} do not match --initial-advertise-peer-urls ({','.join(url.text for url in peers)})",
            "set both to the same URLs",
        )


def _advertised(texts: Texts, listening: tuple[Url, ...]) -> tuple[str, ...]:
    if texts.has("advertise-client-urls"):
        return tuple(url.text for url in texts.urls("advertise-client-urls"))
    if not texts.has("listen-client-urls"):
        return (DEFAULT_CLIENT_URL.text,)
    # Clients on other hosts cannot connect to 0.0.0.0 or ::, so advertise localhost instead.
    return tuple(
        (url._replace(host="localhost") if not url.path and url.host in _EVERYWHERE else url).text for url in listening
    )


def _streams(texts: Texts) -> int:
    if not texts.has("max-concurrent-streams") or texts.text("max-concurrent-streams") == "math.MaxUint32":
        return UNLIMITED_STREAMS
    found = texts.number("max-concurrent-streams")
    if found > UNLIMITED_STREAMS:
        raise texts.invalid("max-concurrent-streams", f"it exceeds the maximum of {UNLIMITED_STREAMS}")
    return found


def _auto_compaction(texts: Texts) -> AutoCompaction | None:
    text = texts.text("auto-compaction-mode")
    try:
        mode = CompactionMode(text)
    except ValueError:
        raise texts.invalid("auto-compaction-mode", f"{text!r} is neither periodic nor revision") from None
    name = "auto-compaction-retention"
    retention = texts.text(name) or "0"
    try:
        kept: float
        if mode is CompactionMode.REVISION:
            kept = go_syntax.number(retention)
        else:  # A number without a unit is interpreted as hours.
            kept = int(retention) * HOUR if retention.isdecimal() else go_syntax.duration(retention)
    except ValueError as problem:
        wanted = "revisions" if mode is CompactionMode.REVISION else "hours, or a duration such as 30m"
        raise texts.invalid(name, str(problem), f"specify a number of {wanted}") from None
    return AutoCompaction(mode, kept) if kept else None


def _auth(texts: Texts, notices: list[Notice]) -> dict[str, Any]:
    kind, *parts = texts.text("auth-token").split(",")
    if kind not in ("simple", "jwt", ""):
        raise texts.invalid("auth-token", f"{kind!r} is neither simple nor jwt")
    options = {}
    for part in parts if kind == "jwt" else ():
        key, equals, value = part.partition("=")
        if not equals:
            raise texts.invalid("auth-token", f"{part!r} is not in the format OPTION=VALUE")
        if key in options:
            raise texts.invalid("auth-token", f"{key!r} is specified more than once")
        options[key] = value
    if kind == "jwt" and not options.get("sign-method"):
        raise texts.invalid("auth-token", "jwt requires the sign-method option and either pub-key or priv-key")
    cost = texts.number("bcrypt-cost")
    if cost not in _BCRYPT_COSTS:
        default = int(FLAGS["bcrypt-cost"].default)
        fields = {"min-cost": 4, "max-cost": 31, "default-cost": default, "given-cost": cost}
        notices.append(Notice("use default bcrypt cost instead of the invalid given cost", fields=fields))
        cost = default
    return {
        "auth_token": kind or "simple",
        "auth_token_options": frozendict(options),
        "auth_token_seconds": texts.number("auth-token-ttl") or int(FLAGS["auth-token-ttl"].default),
        "bcrypt_cost": cost,
    }


def _log_outputs(texts: Texts) -> tuple[str, ...]:
    outputs = texts.words("log-outputs") or ("default",)
    if "systemd/journal" in outputs:
        raise errors.SettingUnsupported(
            "`--log-outputs=systemd/journal` is not supported",
            where=texts.origin("log-outputs"),
            next_step="omit --log-outputs to log to stderr, which systemd sends to the journal by default",
        )
    if "default" in outputs and len(outputs) > 1:
        raise texts.invalid("log-outputs", "`default` cannot be combined with other outputs")
    return outputs


def _check_gates(texts: Texts) -> None:
    gates: dict[str, bool] = {}
    for part in texts.words("feature-gates"):
        name, _, value = part.partition("=")
        if name not in FEATURE_GATES:
            raise texts.invalid("feature-gates", f"unrecognized feature gate: {name}", "omit it")
        try:
            gates[name] = go_syntax.switch(value)
        except ValueError:
            raise texts.invalid("feature-gates", f"{part!r} is not in the format {name}=true") from None
    if gates.get("LeaseCheckpointPersist") and not gates.get("LeaseCheckpoint"):
        raise texts.invalid("feature-gates", "LeaseCheckpointPersist=true requires LeaseCheckpoint=true")
