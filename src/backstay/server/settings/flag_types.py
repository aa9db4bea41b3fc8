"""The type of an entry in `flag_table.py`, which lists etcd's flags.

A flag is supported, accepted without effect (most of these concern other members), or refused. A refused flag causes an error only
if its value is not the default, because generated files contain every flag.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum


class FlagType(Enum):
    """The type of a flag's value, with its description for error messages."""

    TEXT = "text"
    SWITCH = "true or false"
    NUMBER = "a non-negative integer"
    SIGNED = "an integer"
    DURATION = "a duration such as 5s, 10m or 100ms"
    URLS = "a comma-separated list of URLs such as http://127.0.0.1:2379"
    WORDS = "a comma-separated list"
    GATES = "a comma-separated list of pairs such as CompactHashCheck=true"


class Group(Enum):
    """The headings of etcd's own help, in its order."""

    MEMBER = "Member"
    CLUSTERING = "Clustering"
    SECURITY = "Security"
    AUTH = "Auth"
    MONITORING = "Profiling and monitoring"
    LOGGING = "Logging"
    FEATURES = "Features"
    UNSAFE = "Unsafe"
    FORMER = "Flags from earlier releases"


class FlagSupport(Enum):
    """How the server treats a flag."""

    SUPPORTED = "supported"
    ACCEPTED = "accepted"
    """The value is checked, but has no effect. `remark` is the reason."""
    REFUSED = "refused"
    """Every value except the default is an error. `remark` is what to do instead."""


@dataclass(frozen=True, slots=True)
class Flag:
    """One flag. `default` is written as in etcd's help. `choices` are the only allowed values, if there are any."""

    name: str
    kind: FlagType
    default: str
    meaning: str
    standing: FlagSupport = FlagSupport.SUPPORTED
    remark: str = ""
    choices: tuple[str, ...] = ()
    etcd_error: str = ""
    """etcd's own log message for this flag. People and tools search for it."""

    @property
    def variable(self) -> str:
        """The environment variable for the same setting."""
        return variable_of(self.name)


@dataclass(frozen=True, slots=True)
class Given:
    """The text for a setting, and its source: `--name`, `ETCD_NAME`, or `etcd.yaml, name`."""

    text: str
    origin: str


@dataclass(frozen=True, slots=True)
class Notice:
    """A line about the settings for the server's log. It has etcd's text if etcd logs the same."""

    message: str
    warns: bool = True
    fields: Mapping[str, object] = field(default_factory=dict)


def variable_of(name: str) -> str:
    """The environment variable that etcd reads for the flag `name`."""
    return "ETCD_" + name.upper().replace("-", "_")
