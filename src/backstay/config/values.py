"""Parses individual values in `backstay.toml`. For an invalid value, a parser raises `Wrong` or `Wrongs` with a
suggested fix.

Error messages avoid quoting values that look like secrets.
"""

import os
import re
import unicodedata
from collections.abc import Callable, Collection, Sequence
from datetime import tzinfo
from enum import Enum
from pathlib import Path

from backstay.errors import BackstayError
from backstay.policy.cron_schedule import CronSchedule
from backstay.policy.retention.periods import Period
from backstay.policy.tiers import BUILT_IN
from backstay.text.cron import interval_of
from backstay.text.durations import InvalidLength
lazy from backstay.backups.agent.alert_receivers import meant_receiver, read_receiver
lazy from backstay.backups.companions.paths import LAYOUTS
lazy from backstay.blobs.endpoint import is_plain_http, switch
lazy from backstay.blobs.location import SCHEMES, parse_location
lazy from backstay.config.problems import Wrong, Wrongs, nearest, one_of, shown
lazy from backstay.config.settings import accepts
lazy from backstay.crypto.recipients import read_recipients
lazy from backstay.etcd.connection_options import Endpoint, meant_endpoint
lazy from backstay.policy.retention.policy import Rule
lazy from backstay.telemetry.redaction import redact
lazy from backstay.text.file_references import referenced_file
lazy from backstay.text.time_zones import read_zone

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_SITE_HINT = "the name of a site, such as a data centre"
_PERIOD = "a duration such as 15m, 6h or 30d"
_RULES = "rules such as 1d:30d, which keeps one backup per day for 30 days"
_LARGEST_COUNT = 1000
_ENDPOINT = "endpoints such as https://10.0.0.11:2379"
_RECIPIENT = "public keys such as age1... or ssh-ed25519 ..."
_RECEIVER = "an email address, an https:// webhook URL or the absolute path of an executable"
_COMPANION = "distribution names such as kubeadm, or absolute paths"
_SECRET = "AGE-SECRET-KEY"
_ENDLESS = ("forever", "always", "never", "unlimited", "infinite", "none", "all")
_VARIABLE = re.compile(r"\$[({A-Za-z_]|\{[a-z_]+\}")
"""Matches placeholders that a shell or another tool would expand: `$HOST`, `${HOST}`, `$(date)` and borg's `{hostname}`."""
_BUCKET = re.compile(r"[a-z0-9][a-z0-9-]{2,62}")

_TEXT = {"type": "string", "minLength": 1}
_LIST = {"type": "array", "items": _TEXT, "minItems": 1, "uniqueItems": True}
_PATH = {"type": "string", "pattern": "^/"}
_DURATION = {"type": "string", "pattern": r"^\s*(P?T?[0-9].*[A-Za-z]|[A-Za-z]+[lL][yY])\s*$"}


class Form(Enum):
    """The storage format of a backup destination: a backstay repository or plain snapshot files."""

    REPOSITORY = "repository"
    PLAIN = "plain"


def text(value: object, expected: str = "text") -> str:
    """Parse a non-empty string."""
    if not isinstance(value, str):
        written = str(value).lower() if isinstance(value, bool | int | float) else "..."
        raise Wrong(f"{shown(value)} is not a string", expected, f'put it in quotes: "{written}"')
    if not value.strip():
        raise Wrong("the value is empty", expected, "set a value or remove the key")
    return value


def name(value: str, what: str) -> str:
    """Validate a name so that it is safe to use in commands, file names and metrics."""
    if not _NAME.fullmatch(value):
        better = re.sub(r"[^A-Za-z0-9._-]+", "-", unicodedata.normalize("NFKC", value)).strip("-._")[:63] or what
        raise Wrong(
            f"{shown(value)} is not a valid name",
            "up to 63 letters, digits, `.`, `_` or `-`, starting with a letter or digit",
            f"rename it to {better}",
        )
    return value


@accepts(_TEXT)
def site(value: object) -> str:
    """Parse a site name. Different sites should be far enough apart that a single fire cannot destroy both."""
    return name(text(value, _SITE_HINT), "site")


@accepts(_DURATION)
def period(value: object) -> Period:
    """Parse a duration such as `15m` or `30d`."""
    if isinstance(value, bool):
        hint = 'use a quoted duration, such as "7d"' if value else "remove this line"
        raise Wrong(f"{str(value).lower()} is not a valid duration", _PERIOD, hint)
    if isinstance(value, int):
        if value < 1:
            raise Wrong(f"{value} is not a valid duration", _PERIOD, 'use a duration such as "30d"')
        hint = f'use "{value}d" for days or "{value}m" for minutes'
        raise Wrong(f"{value} is missing a unit", _PERIOD, hint)
    written = text(value, _PERIOD)
    try:
        return Period.parse(written)
    except ValueError as problem:
        if every := interval_of(written):
            hint = f'use "{every}". To back up at fixed times instead, replace `every` with schedule = "0 2 * * *" in the tier'
            raise Wrong(f"{shown(written)} is a schedule, not a duration", _PERIOD, hint) from None
        if written.strip().lower() in _ENDLESS:
            raise Wrong(
                f"{shown(written)} is not a valid duration", _PERIOD, 'use a long duration, such as "10y"'
            ) from None
        hint = problem.hint if isinstance(problem, InvalidLength) else "use a whole number of minutes, such as 2m"
        raise Wrong(f"{shown(written)} is not a valid duration", _PERIOD, hint) from None


@accepts({**_LIST, "type": ["string", "array"], "pattern": "[A-Za-z]"})
def kept(value: object) -> Period | tuple[Rule, ...]:
    """Parse a tier's `keep` setting, which is a duration or retention rules such as "1d:30d"."""
    if isinstance(value, list):
        return list_of(value, _rule, _RULES)
    return (_rule(value),) if isinstance(value, str) and ":" in value else period(value)


def _rule(written: str) -> Rule:
    try:
        return Rule.parse(written.strip())
    except ValueError as problem:
        raise Wrong(str(problem), _RULES, 'use ["1h:2d", "1d:30d"], or counts such as keep_daily = 7') from None


@accepts({"type": "integer", "minimum": 0, "maximum": _LARGEST_COUNT})
def count(value: object) -> int:
    """Parse a number of backups to keep, which may be 0."""
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value <= _LARGEST_COUNT:
        meant = value.strip() if isinstance(value, str) and value.strip().isdecimal() else "7"
        hint = "use 100 to keep practically all backups" if value == -1 else f"use an unquoted number, such as {meant}"
        raise Wrong(f"{shown(value)} is not a valid backup count", f"a number from 0 to {_LARGEST_COUNT}", hint)
    return value


@accepts({"type": "string", "pattern": "%"})
def share(value: object) -> float:
    """Parse a percentage and return it as a fraction of 1."""
    expected = 'a percentage from "1%" to "100%"'
    written = re.fullmatch(r"(100|[1-9][0-9]?) ?%", value.strip()) if isinstance(value, str) else None
    if written is None:
        raise Wrong("the value is not a percentage", expected, 'use a quoted percentage, such as "50%"')
    return int(written[1]) / 100


@accepts(_TEXT)
def schedule(value: object) -> CronSchedule:
    """Parse a cron expression or time of day. The schedule is in UTC until the tier's time zone is applied."""
    expected = 'a five-field cron expression such as "0 2 * * *", or a time such as "02:00"'
    written = text(value, expected)
    setting, _, rest = written.strip().partition(" ")
    if "=" in setting:
        zone_name = setting.partition("=")[2]
        hint = f'use "{rest}" and set the time zone separately, with timezone = "{zone_name}" in backstay.toml or with --timezone'
        raise Wrong("the schedule contains a time zone", expected, hint)
    try:
        return CronSchedule.parse(written)
    except ValueError as problem:
        raise Wrong(
            f"{shown(written)} is not a valid schedule: {problem}", expected, _meant_schedule(written.strip())
        ) from None


def _meant_schedule(written: str) -> str:
    """Suggest a correction for an invalid schedule. The hint must also make sense for `config init --schedule`."""
    if clock := re.fullmatch(r"(0?[1-9]|1[0-2])(?:[:.]([0-5][0-9]))? ?([ap])\.?m\.?", written, re.IGNORECASE):
        return f'write "{int(clock[1]) % 12 + 12 * (clock[3].lower() == "p"):02}:{clock[2] or "00"}"'
    if clock := re.fullmatch(r"([01]?[0-9]|2[0-3])(?:[.h]?([0-5][0-9]))?", written):
        return f'write "{int(clock[1]):02}:{clock[2] or "00"}"'
    every = written.replace(" ", "") if re.fullmatch(r"[0-9]+ ?[mhdw]", written) else interval_of(written)
    if not every or ":" in written:
        return 'use "0 2 * * *" to run every night at 02:00'
    crons = {"1d": "0 2 * * *", "1w": "0 2 * * 0", "7d": "0 2 * * 0"}
    crons |= {f"{hours}h": f"0 */{hours} * * *" for hours in (1, 2, 3, 4, 6, 8, 12)}
    crons |= {f"{minutes}m": f"*/{minutes} * * * *" for minutes in (2, 5, 10, 15, 20, 30)}
    interval = f'in backstay.toml, you can set every = "{every}" in the tier instead of a schedule'
    return f'use "{crons[every]}"; alternatively, {interval}' if every in crons else interval


@accepts(_TEXT)
def zone(value: object) -> tzinfo:
    """Parse a time zone name."""
    expected = "a time zone name"
    try:
        return read_zone(text(value, expected))
    except ValueError:
        hint = 'use a name from `timedatectl list-timezones`, such as "Europe/Berlin" or "UTC"'
        raise Wrong(f"the time zone {shown(value)} was not found on this host", expected, hint) from None


@accepts(_TEXT)
def location(value: object) -> str:
    """Validate a repository location. A directory must be an absolute path because commands can be run from any directory."""
    expected = "a location such as file:///srv/backups, s3://bucket/prefix or sftp://user@host/dir"
    written = text(value, expected)
    try:
        where = parse_location(written)
        if where.parameters:
            is_plain_http(where.parameters.get("endpoint", ""), where.parameters)
            switch(where.parameters, "path-style", default=True)
            if not where.parameters.get("ca", "/").startswith("/"):
                raise Wrong(
                    "the path in `ca` is relative",
                    "an absolute path",
                    'for example, use "ca=/etc/backstay/storage-ca.pem"',
                )
    except BackstayError as problem:
        scheme, found, rest = written.partition("://")
        better = nearest(scheme, SCHEMES) if found else ""
        if better and better != scheme.lower() and "@" not in rest:
            raise Wrong(problem.why, expected, f'write "{better}://{rest}"') from None
        is_specific = problem.next_step != problem.kind.next_step
        raise Wrong(
            problem.why or problem.what,
            expected,
            problem.next_step if is_specific else "see docs/reference/configuration.md",
        ) from None
    if where.scheme == "file" and not where.path.startswith("/"):
        or_bucket = f', or "s3://{written}" if it is a bucket' if _BUCKET.fullmatch(written) else ""
        raise Wrong(_why_relative(written), "an absolute path", _as_absolute(written, "/srv") + or_bucket)
    if where.scheme == "sftp":
        # Skip the check for unexpanded environment variables. That check accepts a path that already exists, and only
        # the SFTP server can determine whether this path exists.
        return written
    return _without_variable(written, where.path if where.scheme == "file" else "")


@accepts({**_LIST, **_TEXT, "type": ["string", "array"]})
def alert(value: object) -> str | tuple[str, ...]:
    """Parse the `alert` setting, which is a single alert receiver or a list of them."""
    if isinstance(value, dict):
        hint = 'use a string or a list, such as ["ops@example.org", "https://HOOK"], before the first table header'
        raise Wrong("the value is not a string or a list", _RECEIVER, hint)
    return list_of(value, _receiver, _RECEIVER) if isinstance(value, list) else _receiver(text(value, _RECEIVER))


def _receiver(written: str) -> str:
    file = referenced_file(written)
    if file is not None:
        if not file.is_absolute() or "\0" in written:
            raise Wrong(
                "the path after `file:` is not absolute",
                _RECEIVER,
                'for example, use "file:/etc/backstay/alert-1.secret"',
            )
        return written
    try:
        read_receiver(written)
    except ValueError as problem:
        raise Wrong(str(problem), _RECEIVER, meant_receiver(written)) from None
    return written


@accepts({"type": "integer", "minimum": 1})
def rate(value: object) -> int:
    """Parse a bandwidth limit in KiB per second, the same unit that restic uses."""
    if isinstance(value, bool) or not isinstance(value, int) or value < 1:
        raise Wrong(
            f"{shown(value)} is not a valid rate",
            "a positive integer in KiB per second",
            "for example, use 10240 for 10 MiB per second",
        )
    return value


@accepts(_PATH)
def path(value: object, usual: str = "/etc/kubernetes/pki/etcd") -> Path:
    """Parse an absolute path, which does not have to exist. `usual` is the base directory to suggest if the path is relative."""
    written = text(value, "an absolute path")
    if not written.startswith("/") or "\0" in written:
        raise Wrong(_why_relative(written), "an absolute path", _as_absolute(written, usual))
    return Path(_without_variable(written, written))


@accepts(_PATH)
def state_directory(value: object) -> Path:
    """Parse the path of this host's state directory."""
    return path(value, "/var/lib")


@accepts(_PATH)
def scratch_directory(value: object) -> Path:
    """Parse the path of the directory for large temporary files."""
    return Path(os.path.normpath(path(value, "/mnt")))


@accepts(_PATH)
def metrics_directory(value: object) -> Path:
    """Parse the path of node_exporter's textfile collector directory."""
    directory = path(value, "/var/lib")
    if directory.suffix == ".prom" or ".." in directory.parts:
        meant = os.path.normpath(directory.parent if directory.suffix == ".prom" else directory)
        raise Wrong(f"{shown(value)} is a file or contains `..`", "a directory path", f"write {shown(meant)}")
    return directory


@accepts({"type": "string", "pattern": "^https?://[^@]+$"})
def pushgateway(value: object) -> str:
    """Validate the URL of a Prometheus Pushgateway."""
    expected = "a URL such as http://pushgateway:9091"
    written = text(value, expected)
    if "@" in written:
        hint = "remove `push_to` and set the URL in the environment variable BACKSTAY_PUSH_TO"
        raise Wrong(
            "the URL contains a user name or password, and this file may be readable by other users", expected, hint
        )
    if not re.fullmatch(r"https?://(\[[0-9a-fA-F:]+\]|[\w.-]+)(:[0-9]{1,5})?(/[^\s?#]*)?", written):
        raise Wrong(
            f"{shown(redact(written))} is not a valid HTTP URL", expected, "start the URL with http:// or https://"
        )
    return written


def _without_variable(written: str, checked: str) -> str:
    """Raise `Wrong` if a configured value contains a placeholder like `$HOST`, and otherwise return it unchanged.
    backstay does not expand variables, so backups would be written to a path with that literal name.

    As an exception, the value is accepted if that literal path (`checked`) already exists, because earlier backstay
    versions may have stored backups and signing keys there.
    """
    if (found := _VARIABLE.search(written)) and not os.path.exists(checked):
        problem = f"{shown(written)} contains a variable (`{found[0]}`), but backstay does not expand variables"
        raise Wrong(problem, "a location without variables", "replace the variable with its value")
    return written


def _why_relative(written: str) -> str:
    if "$" in written:
        return f"{shown(written)} contains a shell variable, which backstay does not expand"
    return f"{shown(written)} is not an absolute path"


def _as_absolute(written: str, usual: str) -> str:
    """Suggest the absolute path that a relative path probably means. `~` and variables are expanded, and other paths
    are placed under `usual`.
    """
    plain = os.path.expanduser(os.path.expandvars(written.replace("\0", "").strip().strip("\"'")))
    if "$" in plain:
        return "specify the directory without using a variable"
    below = os.path.normpath(f"{usual}/{plain.lstrip('./~')}")
    return f'write "{plain if plain.startswith("/") else below}"'


@accepts(_PATH)
def identity(value: object) -> Path:
    """Parse the path of a private key file, rejecting a value that is the key itself."""
    if isinstance(value, str) and _SECRET in value.upper():
        raise Wrong(
            "the value is a private key",
            "a file path",
            "store the private key in a file that only its owner can read, and specify the path of that file here",
        )
    return path(value, "/etc/backstay")


@accepts(_TEXT)
def user(value: object) -> str:
    """Parse an etcd user name, rejecting a value that includes a password."""
    written = text(value, "a user name")
    if ":" in written:
        known = written.partition(":")[0]
        raise Wrong(
            "the value contains a password",
            "only the user name",
            f'set the user name to "{known}" and put the password in the environment variable BACKSTAY_PASSWORD',
        )
    return written


@accepts(_LIST)
def endpoints(value: object) -> tuple[str, ...]:
    """Parse a cluster's list of etcd endpoints."""
    return list_of(value, _endpoint, _ENDPOINT)


def _endpoint(written: str) -> str:
    if "@" in written:
        hint = 'add user = "NAME" to the cluster and set the password in the environment variable BACKSTAY_PASSWORD'
        raise Wrong("the endpoint contains a user name", _ENDPOINT, hint)
    better = meant_endpoint(written)
    hint = f'write "{better}"' if better else "use the form https://HOST:PORT, with a port of at most 65535"
    try:
        endpoint = Endpoint.parse(written, default_scheme="https")
    except BackstayError as problem:
        raise Wrong(f"{shown(written)} is not a valid endpoint: {problem.why}", _ENDPOINT, hint) from None
    if not endpoint.is_unix and not written.strip().rstrip("/").endswith(f":{endpoint.port}"):
        raise Wrong(f"{shown(written)} is missing a port", _ENDPOINT, hint)
    return written


@accepts(_LIST)
def recipients(value: object) -> tuple[str, ...]:
    """Parse the encryption recipients for plain snapshot files. This does not check whether gpg has a key for a given name."""
    return list_of(value, _recipient, _RECIPIENT)


def _recipient(written: str) -> str:
    if written.upper().startswith(_SECRET):
        raise Wrong("the value is a private key", _RECIPIENT, "use the public key, which `age-keygen -y` prints")
    if written.startswith(("age1", "ssh-")):
        try:
            read_recipients([written], {})
        except BackstayError as problem:
            raise Wrong(
                f"{shown(written)} is not a valid recipient",
                _RECIPIENT,
                f"copy the complete public key again: {problem.why}",
            ) from None
    return written


@accepts(_LIST)
def companions(value: object) -> tuple[str, ...]:
    """Parse the list of control-plane files to store with each backup, given as layout names or absolute paths. The
    paths do not have to exist.
    """
    return list_of(value, _companion, _COMPANION)


def _companion(written: str) -> str:
    return written if written.startswith("/") and "\0" not in written else choice(written, tuple(LAYOUTS))


@accepts(_LIST)
def given_up(value: object) -> tuple[str, ...]:
    """Parse a list of etcd keys and file paths."""
    return list_of(value, lambda one: str(path(one)), "etcd keys or file paths that begin with a slash")


@accepts({**_LIST, "minItems": 0})
def warning_codes(value: object) -> tuple[str, ...]:
    """Parse a list of warning codes. The codes are validated only by `config check` and `doctor`, so that an unknown
    code cannot prevent backups.
    """
    return () if value == [] else list_of(value, str, "codes such as disk-low")


@accepts(_LIST)
def companion_recipients(value: object) -> tuple[str, ...]:
    """Parse the list of age recipients that can decrypt the control-plane files."""
    return list_of(value, _companion_recipient, _RECIPIENT)


def _companion_recipient(written: str) -> str:
    if not _recipient(written).startswith("age1"):
        raise Wrong(
            "control-plane files (`companions`) can be encrypted only to age keys",
            "age1...",
            "use a public key generated by `age-keygen`",
        )
    return written


@accepts({"enum": [option.value for option in Form]})
def form(value: object) -> Form:
    """Parse the storage format of a backup destination."""
    return Form(choice(value, [option.value for option in Form]))


@accepts({"type": "boolean"})
def flag(value: object) -> bool:
    """Parse a boolean setting."""
    if not isinstance(value, bool):
        meant = str(value).strip().lower() in ("yes", "on", "1", "true")
        hint = f"use {str(meant).lower()} without quotes"
        raise Wrong(f"{shown(value)} is not a boolean", "true or false", hint)
    return value


def choice(value: object, known: Collection[str]) -> str:
    """Parse a value that must be one of `known`, ignoring case and surrounding whitespace."""
    written = text(value, one_of(known))
    alike = [candidate for candidate in known if _folded(candidate) == _folded(written)]
    if written not in known and len(alike) == 1:
        return alike[0]
    if written not in known:
        better = nearest(written, known)
        hint = f'did you mean "{better}"?' if better else f"write {one_of(known)}"
        raise Wrong(f"{shown(written)} is not a supported value", one_of(known), hint)
    return written


@accepts(_LIST)
def repositories(value: object, known: Collection[str]) -> tuple[str, ...]:
    """Parse a list of repository names, each of which must be in `known`."""
    return list_of(value, lambda written: _repository(written, known), "repository names")


def _repository(value: str, known: Collection[str]) -> str:
    if value not in known and "/" in value:
        hint = 'define the location in a separate table, such as [repositories.near], and refer to it here by name ("near")'
        raise Wrong("this is a location, not a name", "repository names", hint)
    if not known:
        hint = f"add a [repositories.{name(value, 'near')}] table with its location"
        raise Wrong("the file does not define any repositories", "repository names", hint)
    return choice(value, tuple(known))


@accepts({"enum": list(BUILT_IN)})
def built_in_tier(value: object) -> str:
    """Parse the name of a built-in tier."""
    return choice(value, tuple(BUILT_IN))


@accepts(_TEXT)
def tier(value: object, known: Collection[str]) -> str:
    """Parse a tier name, which must be in `known`."""
    written = text(value, one_of(known))
    try:
        return choice(written, tuple(known))
    except Wrong as wrong:
        if nearest(written, known):
            raise
        hint = (
            'use the "production" tier for hourly backups, or define a custom tier in a [tiers.NAME] table. Add like '
            '= "production" to that table to inherit the default settings'
        )
        raise Wrong(wrong.problem, wrong.expected, hint) from None


def _folded(word: str) -> str:
    """Normalise a word for comparison by folding case, stripping whitespace and converting full-width characters."""
    return unicodedata.normalize("NFKC", word).strip().casefold()


def list_of[Value](value: object, parse: Callable[[str], Value], expected: str) -> tuple[Value, ...]:
    """Parse a non-empty list without duplicates. Raise `Wrongs` if any elements are invalid."""
    if isinstance(value, str):
        parts = ", ".join(f'"{part.strip()}"' for part in value.split(","))
        hint = "enclose it in brackets" if value.upper().startswith(_SECRET) else f"write [{parts}]"
        raise Wrong("the value is a string, not a list", f"a list of {expected}", hint)
    if not isinstance(value, Sequence):
        raise Wrong(f"{shown(value)} is not a list", f"a list of {expected}", 'write ["...", "..."]')
    if not value:
        raise Wrong("the list is empty", f"a list of {expected}", "add at least one value")
    seen: set[str] = set()
    found: list[Value] = []
    wrong: dict[int, Wrong] = {}
    for index, part in enumerate(value):
        try:
            written = text(part, expected)
            if written in seen:
                raise Wrong(f"{shown(written)} appears twice", "unique values", "remove the duplicate")
            seen.add(written)
            found.append(parse(written))
        except Wrong as problem:
            wrong[index] = problem
    if wrong:
        raise Wrongs(wrong)
    return tuple(found)
