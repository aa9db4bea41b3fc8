"""Hints for a backstay.toml that is not TOML, or has an unknown key. This module is imported only after such a mistake.

Most unknown keys come from the files of other tools: restic, borgmatic, autorestic, velero, pgBackRest, cron. A key may have
another name here, belong to another table, be a part of a location, or be a secret. Many are not needed at all.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from backstay.config.problems import PAGE, KeyPath, nearest
from backstay.formats.cron import interval_of, is_time_of_day
from backstay.text.encoding import odd_character

_SYNTAX_HINTS = (
    ("Cannot overwrite", "remove one of the two"),
    ("Cannot declare", "put the keys of both under one header, or give one of them another name"),
    ("Expected '=' after a key", 'write key = "value"'),
    ("Invalid statement", 'write key = "value", or a line such as [clusters.etcd]'),
    ("Invalid value", 'write text in quotes: key = "value"'),
    ("Unclosed array", "close the list with ]"),
    ("Unclosed inline table", "close it with }"),
    ("at the end of a table declaration", "close the header with ]"),
    ("Unterminated string", "close the text with its quote"),
    ("Illegal character", "close the text with its quote, on the same line"),
    ("Expected newline", "write one key on each line, and text in quotes"),
    ("escaped", "write \\\\ for a backslash"),
)
_OTHER_FORMATS = (
    (re.compile(r"\s*(?:- )?[\w.-]+:(?:\s|$)|---"), "YAML"),
    (re.compile(r"\s*\{"), "JSON"),
    (re.compile(r"\s*;"), "INI"),
)
"""How lines of other formats begin. TOML has no such lines."""
_TWICE = re.compile(r"Cannot declare \((.*?),?\) twice")
_PLACE = re.compile(r" \(at (?:line (\d+), column \d+|end of document)\)$")

_OTHER_WORDS = {
    "url": "location", "path": "location", "bucket": "location", "kind": "form", "type": "form", "ca": "cacert",
    "ca_file": "cacert", "ca_cert": "cacert", "trusted_ca_file": "cacert", "certificate": "cert", "cert_file": "cert",
    "client_cert": "cert", "key_file": "key", "client_key": "key", "private_key": "key", "username": "user",
    "hosts": "endpoints", "servers": "endpoints", "members": "endpoints", "copies": "repositories",
    "targets": "repositories", "interval": "every", "frequency": "every", "cron": "schedule", "at": "schedule",
    "time": "schedule", "start": "schedule", "start_time": "schedule", "time_of_day": "schedule", "time_zone": "timezone",
    "tz": "timezone", "zone": "timezone", "prune": "maintain", "maintenance": "maintain",
    "retention": "keep", "base": "like", "extends": "like", "datacenter": "site", "region": "site", "policy": "tier",
    "encrypt_to": "recipients", "object_lock": "lock", "locked": "lock", "immutable": "lock", "worm": "lock",
    "requires": "requires_copy", "identity_file": "identity", "state": "state_dir", "state_directory": "state_dir",
    "ttl": "keep", "max_backups": "keep_last", "count": "keep_last",
    "alerts": "alert", "notify": "alert", "notifications": "alert",
    "mail": "alert", "email": "alert", "smtp": "alert", "slack": "alert", "webhook": "alert", "on_failure": "alert",
    "on_error": "alert",
}  # fmt: skip
_OTHER_TABLES = {
    "retention": "tiers", "schedule": "tiers", "policy": "tiers", "policies": "tiers", "storage": "repositories",
    "storages": "repositories", "backups": "repositories", "targets": "repositories", "places": "repositories", "etcd": "clusters",
}  # fmt: skip
"""Names of tables in the files of other programs, and the tables of `backstay.toml` that have the same purpose."""
_KEPT = re.compile(r"(?:repo\d+_)?(?:keep|retention|retain)_\w+")
"""`keep_days`, `retention_days`, `repo1_retention_full`."""
_UNITS = (
    ("hour", "h", 1),
    ("day", "d", 24),
    ("dai", "d", 24),
    ("week", "w", 168),
    ("month", "mo", 730),
    ("year", "y", 8760),
)
"""Parts of such keys, the units of `keep`, and their hours."""
_SECRET = re.compile(r"password|passphrase|secret|token|(?:access|account|api)_key")
_PARTS = (
    "bucket", "container", "prefix", "region", "endpoint", "endpoint_url", "account", "path_style", "ca", "ca_file", "cacert",
)  # fmt: skip
_PLAIN_PART = re.compile(r"[\w.:/-]+", re.ASCII)
_NOT_NEEDED = {
    "compression compress": "every backup is compressed",
    "encryption encrypt encrypted": "every repository is encrypted, unless `backstay init` gets --plaintext",
    "exclude excludes include includes prefix namespace namespaces":
        "a backup has all keys, and a restore can take a part of them",
    "log log_level log_file logging verbose verbosity debug": "`run` keeps a log in its state directory; -vv shows it",
    "hooks commands before_backup after_backup pre_backup post_backup on_success":
        "`backstay run` starts no other program than the one in `alert`",
    "healthchecks healthcheck heartbeat ping ping_url":
        "`alert` takes the address of Healthchecks, and calls it after each good backup",
    "check checks verify consistency": "`backstay run` verifies backups, and with maintain = true it runs drills",
    "retry retries lock_wait timeout": "`backstay run` repeats a failed backup by itself",
    "version": "the file has no version",
    "name": "the name is in the line above, such as [clusters.NAME]",
    "insecure insecure_skip_tls_verify skip_verify": "`cacert` takes the CA certificate of etcd",
    "kubeconfig context": "backups come from etcd itself, at its `endpoints`",
}  # fmt: skip
"""Keys of other tools that backstay.toml does not need, and why."""


def syntax_mistake(text: str, problem: str) -> tuple[int, str, str]:
    """For the message `problem` of tomllib about `text`: the line, what is wrong, and what to write instead."""
    place = _PLACE.search(problem)
    line = int(place[1]) if place and place[1] else max(1, text.rstrip().count("\n") + 1)
    hint = next((hint for words, hint in _SYNTAX_HINTS if words in problem), f"see {PAGE}")
    written = text.split("\n")[line - 1]
    what, next_step = odd_character(written)
    other = next((name for start, name in _OTHER_FORMATS if start.match(written)), "")
    if other and not what:
        return line, f"this line is {other}", 'write key = "value" below a line such as [clusters.etcd]'
    if found := _TWICE.match(problem):
        table = ".".join(part.strip(" '\"") for part in found[1].split(","))
        return line, f"the table [{table}] appears twice", next_step or hint
    return line, _PLACE.sub("", problem) + (f": the line has {what}" if what else ""), next_step or hint


class Instead(NamedTuple):
    """`hint`: what to write instead. `meant`: the known key that the user probably meant; empty if there is none."""

    hint: str
    meant: str = ""


def instead_of(path: KeyPath, key: str, table: Mapping[str, Any], keys: Mapping[str, Collection[str]]) -> Instead:
    """What to write instead of `key` in `table`, which is at `path`.

    `keys` has the known keys of each section; those at the beginning of the file are under an empty name.
    """
    section, value = path[0] if path else "", table[key]
    plain = key.lower().replace("-", "_")
    known = keys[section]
    if _SECRET.search(plain):
        return Instead(f"remove the secret from this file: {_source_of_secret(section, plain)}")
    if section == "repositories" and (hint := _in_location(plain, table)):
        return Instead(hint, "location")
    other = "keep" if _KEPT.fullmatch(plain) else _OTHER_WORDS.get(plain, "")
    if not section:
        other = _OTHER_TABLES.get(plain, other)
    meant = next((candidate for candidate in (plain, other) if candidate in known), "")
    if not meant and (home := _home_of(plain, keys) or _home_of(other, keys)):
        return Instead(home)
    if not meant and (reason := next((why for words, why in _NOT_NEEDED.items() if plain in words.split()), "")):
        return Instead(f"remove the key: {reason}")
    if not meant and isinstance(value, str) and is_time_of_day(value):
        return Instead('write schedule = "02:00", with your time, below a line [tiers.NAME]')
    if not meant and section and isinstance(value, Mapping):
        return Instead(f"remove this line, and write its keys directly below [{'.'.join(path)}]")
    if meant := meant or nearest(plain, known):
        return Instead(f"did you mean `{meant}`?{_example(meant, value, table)}", meant)
    return Instead(f"remove the key, or see {PAGE}")


def _source_of_secret(section: str, key: str) -> str:
    """Where backstay gets the secret from. With BACKSTAY_PASSPHRASE, `run` would make no backups, so no hint names it."""
    if section == "repositories" and "pass" in key:
        return "`backstay run` needs no passphrase, and reads the password of an SFTP server from the environment"
    if section == "repositories":
        return "the keys of a bucket are read from the environment, as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    if section == "clusters" and "pass" in key:
        return "the password is read from the environment, as BACKSTAY_PASSWORD"
    return "backstay reads secrets from the environment"


def _in_location(key: str, table: Mapping[str, Any]) -> str:
    """The hint for a part of a location, such as the region of a bucket; empty for other keys."""
    plain = {
        setting.lower().replace("-", "_").removeprefix("s3_"): value
        for setting, value in table.items()
        if isinstance(value, str) and _PLAIN_PART.fullmatch(value)
    }
    key = key.removeprefix("s3_")
    if key in ("type", "kind", "backend", "provider", "driver") and plain.get(key, "plain") not in (
        "plain",
        "repository",
    ):
        return "remove the key: `location` begins with the kind of storage, as in s3://bucket/etcd or sftp://user@host/etcd"
    if key not in _PARTS:
        return ""
    if bucket := plain.get("bucket"):
        path = "/".join(filter(None, (bucket, plain.get("prefix", "").strip("/"))))
        settings = {"endpoint": plain.get("endpoint") or plain.get("endpoint_url"), "region": plain.get("region")}
        query = "&".join(f"{name}={value}" for name, value in settings.items() if value)
        return f'write location = "s3://{path}{"?" if query else ""}{query}"'
    example = 'write it into `location`, as in "s3://bucket/etcd?endpoint=https://minio:9000&region=eu-1"'
    return f"{example}, or did you mean `site`?" if key == "region" else example


def _home_of(key: str, keys: Mapping[str, Collection[str]]) -> str:
    """The right place in the file for a key that is in the wrong table; empty if no table has such a key."""
    if key in keys[""] and key not in keys:
        return "move the key to the beginning of the file, above all lines with [brackets]"
    if key in keys["tiers"]:
        return f'write {key} = ... below a line [tiers.own], with like = "production", and tier = "own" in the cluster'
    table = next((section for section in ("repositories", "clusters") if key in keys[section]), "")
    return f"move the key below a line [{table}.NAME]" if table else ""


def _example(meant: str, value: object, table: Mapping[str, Any]) -> str:
    """A value for the key `meant`, if its `value` in another tool has another form; empty if it fits."""
    if meant == "tiers":
        return ' Write a tier: [tiers.own] with like = "production" and keep = "30d", and tier = "own" in the cluster'
    if meant == "every" and isinstance(value, str) and (every := interval_of(value)):
        return f' Write every = "{every}"'
    if meant == "keep" and isinstance(value, int):
        # With keep_days and keep_months in one table, only the longest time keeps all that they kept.
        spans = [
            (number * hours, f"{number}{unit}")
            for key, number in table.items()
            for word, unit, hours in _UNITS
            if word in key.lower() and isinstance(number, int) and number > 0
        ]
        if spans:
            return f' Write keep = "{max(spans)[1]}"'
        return f" For a number of backups, write keep_last = {value}"
    return ""
