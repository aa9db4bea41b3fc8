"""Generates an initial `backstay.toml` and edits existing ones. It does not validate the resulting text."""

import functools
import operator
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

lazy import tomlkit
lazy from tomlkit.items import Array

from backstay.config.problems import KeyPath
from backstay.policy.tiers import BUILT_IN, Tier

OWN_TIER = "own"

type Value = str | Sequence[str]


@dataclass(frozen=True, slots=True)
class ClusterSettings:
    """The settings from which a cluster's configuration is generated. `repositories` maps names to locations, and
    `companions` names the sets of control-plane files to back up.

    `changes` overrides individual settings of the backup policy named in `tier`. If it is not empty, a custom tier is
    generated.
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
    """Return the text of a new backstay.toml."""
    return "\n".join(_lines(options)) + "\n"


def with_repository(text: str, cluster: str, name: str, location: str, identity: str) -> str:
    """Return the configuration `text` with a repository added to `cluster`. Raise `ValueError` if the text cannot be parsed."""
    document = _parse(text)
    document["clusters"][cluster]["repositories"].append(name)
    section = "".join(f"{line}\n" for line in _repository_lines(name, location, identity))
    return _with_line_endings(document.as_string() + section, text)


def with_location(text: str, repository: str, location: str) -> str:
    """Return the configuration `text` with the location of `repository` changed. Raise `ValueError` if the text cannot
    be parsed.
    """
    return _edited(text, {("repositories", repository, "location"): location})


def with_values(text: str, clusters: Mapping[str, Mapping[str, Value]]) -> str:
    """Return the configuration `text` with existing cluster settings updated. `clusters` maps cluster names to their
    new values. Raise `ValueError` if the text cannot be parsed.
    """
    changes: dict[KeyPath, Value] = {
        ("clusters", cluster, key): value for cluster, values in clusters.items() for key, value in values.items()
    }
    return _edited(text, changes) if changes else text


def with_receivers(text: str, receivers: Sequence[str]) -> str:
    """Return the configuration `text` with its existing `alert` setting replaced by `receivers`."""
    return _edited(text, {("alert",): _one_or_list(receivers)})


def _edited(text: str, changes: Mapping[KeyPath, Value]) -> str:
    document = _parse(text)
    for (*tables, key), value in changes.items():
        table = functools.reduce(operator.getitem, tables, document)
        old = table[key]
        new = [value] if isinstance(value, str) else list(value)
        if isinstance(old, Array) and len(old) == len(new):
            # Update the elements in place to preserve the comments between them.
            for index, element in enumerate(new):
                old[index] = element
        else:
            table[key] = value if isinstance(value, str) else new
    return _with_line_endings(document.as_string(), text)


def _parse(text: str) -> Any:
    """Parse `text` for editing. tomlkit preserves comments and formatting, but is too slow for normal configuration loading."""
    return tomlkit.parse(text.replace("\r\n", "\n").replace("\r", "\n"))


def _with_line_endings(text: str, original: str) -> str:
    return text.replace("\n", "\r\n") if "\r\n" in original else text


def _one_or_list(receivers: Sequence[str]) -> Value:
    return receivers if len(receivers) > 1 else receivers[0]


def _repository_lines(name: str, location: str, identity: str) -> Iterator[str]:
    yield f"\n[repositories.{_key(name)}]"
    yield f"location = {_toml(location)}"
    if identity:
        yield f"identity = {_toml(identity)}  # private key; required only for restores"
    yield '# site = "..."  # physical location of this storage; keep backups at two sites'


def _lines(options: ClusterSettings) -> Iterator[str]:
    yield "# backstay configuration. After editing, validate it with: backstay config check"
    if options.receivers:
        yield f"alert = {_toml(_one_or_list(options.receivers))}  # notified when backups fail and when they recover"
    else:
        yield '# alert = "ops@example.org"  # where to send alerts: an email address, webhook URL or executable path'
    if options.metrics_dir:
        yield f"metrics_dir = {_toml(options.metrics_dir)}  # directory of the node_exporter textfile collector"
    if options.state_directory:
        yield f"state_dir = {_toml(options.state_directory)}  # contains this host's signing key"
    if options.changes:
        yield f"\n[tiers.{OWN_TIER}]"
        yield f"like = {_toml(options.tier)}  # provides defaults for the values not set below"
        yield from (f"{key} = {_toml(value)}" for key, value in options.changes.items())
    for name, location in options.repositories.items():
        yield from _repository_lines(name, location, options.identity)
    if len(options.repositories) == 1:
        yield "\n# To add a repository: backstay config add --to s3://bucket/etcd"
    yield f"\n[clusters.{_key(options.cluster)}]"
    yield f"endpoints = {_toml(options.endpoints)}"
    for key in ("cacert", "cert", "key", "user"):
        if value := getattr(options, key):
            yield f"{key} = {_toml(value)}"
    tier_name = OWN_TIER if options.changes else options.tier
    tier = BUILT_IN.get(tier_name)
    yield f"tier = {_toml(tier_name)}" + (f"  # {promise_text(tier)}" if tier is not None else "")
    yield f"repositories = {_toml(list(options.repositories))}"
    yield "maintain = true  # also run a daily drill (restore test) and delete expired backups on this host"
    if options.keeps_changes:
        yield 'keep_changes = "7d"  # archive the changes since the previous run; remove this line to disable'
    if options.companions:
        yield f"companions = {_toml(options.companions)}  # include certificates, manifests and tokens in each backup"


def promise_text(tier: Tier) -> str:
    """Describe a tier's backup interval and retention period, and list the other built-in tiers."""
    return (
        f"a backup every {tier.every}, kept for {tier.keep}; other tiers: "
        f"{', '.join(tier_name for tier_name in BUILT_IN if tier_name != tier.name)}"
    )


def _key(name: str) -> str:
    return tomlkit.key(name).as_string()


def _toml(value: Value | int) -> str:
    return tomlkit.item(value).as_string()
