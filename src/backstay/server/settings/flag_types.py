"""The types used by `flag_table.py` to describe etcd's flags.

A flag is either supported, accepted but ignored (mostly flags that concern other members), or rejected. A rejected flag
causes an error only if it has a non-default value, because generated configuration files contain every flag.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum


class FlagType(Enum):
    """The type of a flag's value. Each enum value is the description used in error messages."""

    TEXT = "text"
    SWITCH = "true or false"
    NUMBER = "a non-negative integer"
    SIGNED = "an integer"
    DURATION = "a duration such as 5s, 10m or 100ms"
    URLS = "a comma-separated list of URLs such as http://127.0.0.1:2379"
    WORDS = "a comma-separated list"
    GATES = "a comma-separated list of pairs such as CompactHashCheck=true"


class Group(Enum):
    """The section headings of etcd's help output, in the same order, followed by a section for flags from earlier releases."""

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
    """The level of support for an etcd flag."""

    SUPPORTED = "supported"
    ACCEPTED = "accepted"
    """The value is validated but has no effect. The flag's `remark` gives the reason."""
    REFUSED = "refused"
    """Any non-default value is an error. The flag's `remark` suggests an alternative."""


@dataclass(frozen=True, slots=True)
class Flag:
    """The definition of an etcd flag. `default` is written as in etcd's help output, and `choices`, if not empty, lists
    the allowed values.
    """

    name: str
    kind: FlagType
    default: str
    meaning: str
    standing: FlagSupport = FlagSupport.SUPPORTED
    remark: str = ""
    choices: tuple[str, ...] = ()
    etcd_error: str = ""
    """The message that etcd logs for this flag, reproduced because operators and tools search for it."""

    @property
    def variable(self) -> str:
        """The environment variable that corresponds to this flag."""
        return variable_of(self.name)


@dataclass(frozen=True, slots=True)
class Given:
    """The raw value of a setting and its source, such as `--name`, `ETCD_NAME` or `etcd.yaml, name`."""

    text: str
    origin: str


@dataclass(frozen=True, slots=True)
class Notice:
    """A log message about the configuration. If etcd logs an equivalent message, the same wording is used."""

    message: str
    warns: bool = True
    fields: Mapping[str, object] = field(default_factory=dict)


def variable_of(name: str) -> str:
    """Return the name of the environment variable that etcd reads for the flag `name`."""
    return "ETCD_" + name.upper().replace("-", "_")
