"""Writes the text of a first `backstay.toml`, and edits it. The caller checks the text before saving it."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from backstay.config.toml_lines import end_of_last_string, span_of_value
from backstay.policy.tiers import BUILT_IN, Tier

OWN_TIER = "own"


@dataclass(frozen=True, slots=True)
class ClusterSettings:
    """The settings of one cluster for the file. `repositories` are locations by name; `companions` are names of layouts.

    `changes` are the keys in which the cluster's own tier differs from `tier`. If there are none, the cluster has `tier` itself.
    """

    cluster: str
    endpoints: Sequence[str]
    tier: str
    repositories: Mapping[str, str]
    identity: str
    cacert: str = ""
    cert: str = ""
    key: str = ""
    user: str = ""
    companions: Sequence[str] = ()
    receivers: tuple[str, ...] = ()
    state_directory: str = ""
    metrics_dir: str = ""
    changes: Mapping[str, str | int] = field(default_factory=dict)
    keeps_changes: bool = False


def text_of(options: ClusterSettings) -> str:
    """The text of the file."""
    return "\n".join(_lines(options)) + "\n"


def with_repository(text: str, cluster: str, name: str, location: str, identity: str) -> str:
    """The configuration `text` with one more repository for `cluster`. Comments and layout stay. Raises `ValueError`."""
    end = end_of_last_string(text, ("clusters", cluster, "repositories"))
    section = "".join(f"{line}\n" for line in _repository_lines(name, location, identity))
    if "\r\n" in text:
        section = section.replace("\n", "\r\n")
    return f"{text[:end]}, {_text(name)}{text[end:]}{section}"


def with_location(text: str, repository: str, location: str) -> str:
    """The configuration `text` with another `location` for `repository`. Raises `ValueError`."""
    start, end = span_of_value(text, ("repositories", repository, "location"))
    return f"{text[:start]}{_text(location)}{text[end:]}"


def with_values(text: str, cluster: str, values: Mapping[str, str | Sequence[str]]) -> str:
    """The configuration `text` with other `values` for existing settings of `cluster`. Raises `ValueError`."""
    for key, value in values.items():
        start, end = span_of_value(text, ("clusters", cluster, key))
        written = _text(value) if isinstance(value, str) else _list(value)
        text = f"{text[:start]}{written}{text[end:]}"
    return text


def with_receivers(text: str, receivers: Sequence[str]) -> str:
    """Return the configuration `text` with another value for its existing `alert` setting."""
    start, end = span_of_value(text, ("alert",))
    return f"{text[:start]}{_receivers(receivers)}{text[end:]}"


def _receivers(receivers: Sequence[str]) -> str:
    return _list(receivers) if len(receivers) > 1 else _text(receivers[0])


def _repository_lines(name: str, location: str, identity: str) -> Iterator[str]:
    yield f"\n[repositories.{_key(name)}]"
    yield f"location = {_text(location)}"
    if identity:
        yield f"identity = {_text(identity)}  # opens the backups; needed only where you restore"
    yield '# site = "..."  # where this storage is; keep backups at two sites'


def _lines(options: ClusterSettings) -> Iterator[str]:
    yield "# Settings of backstay. After a change: backstay config check"
    if options.receivers:
        yield f"alert = {_receivers(options.receivers)}  # is told when backups fail, and when they work again"
    else:
        yield '# alert = "ops@example.org"  # is told when backups fail; also https://HOOK, or the path of a program'
    if options.metrics_dir:
        yield f"metrics_dir = {_text(options.metrics_dir)}  # node_exporter finds the metrics of each run there"
    if options.state_directory:
        yield f"state_dir = {_text(options.state_directory)}  # has the key that signs the backups of this host"
    if options.changes:
        yield f"\n[tiers.{OWN_TIER}]"
        yield f"like = {_text(options.tier)}  # supplies the values that are not set below"
        yield from (f"{key} = {_text(value)}" for key, value in options.changes.items())
    for name, location in options.repositories.items():
        yield from _repository_lines(name, location, options.identity)
    if len(options.repositories) == 1:
        yield "\n# To add a repository: backstay config add --to s3://bucket/etcd"
    yield f"\n[clusters.{_key(options.cluster)}]"
    yield f"endpoints = {_list(options.endpoints)}"
    for key in ("cacert", "cert", "key", "user"):
        if value := getattr(options, key):
            yield f"{key} = {_text(value)}"
    tier_name = OWN_TIER if options.changes else options.tier
    tier = BUILT_IN.get(tier_name)
    yield f"tier = {_text(tier_name)}" + (f"  # {promise_text(tier)}" if tier is not None else "")
    yield f"repositories = {_list(list(options.repositories))}"
    yield "maintain = true  # this host also runs a drill each day, and deletes expired backups"
    if options.keeps_changes:
        yield 'keep_changes = "7d"  # each run also stores what has changed since the last one; remove this line to stop that'
    if options.companions:
        yield f"companions = {_list(options.companions)}  # stores certificates, manifests and tokens with each backup"


def promise_text(tier: Tier) -> str:
    """Describe a tier in words, and name the other tiers."""
    return (
        f"a backup every {tier.every}, kept {tier.keep}; "
        f"other tiers: {', '.join(tier_name for tier_name in BUILT_IN if tier_name != tier.name)}"
    )


def _key(name: str) -> str:
    return name if name.isascii() and name.replace("-", "").replace("_", "").isalnum() else _text(name)


def _text(value: str | int) -> str:
    return json.dumps(value, ensure_ascii=False)  # a JSON string is also a valid TOML string


def _list(values: Sequence[str]) -> str:
    return f"[{', '.join(map(_text, values))}]"
