"""Reads `messages.txt`, and `openshift.txt` of the same format: one line per message, its words separated by spaces.

    core.v1.CSI 1.21 - 1:name:string:o 2:size:int64:po:1.24 3:tags:{string:o

    message    first release (`-`: the oldest), last release (`-`: the newest still has it), then the fields:
    number:json name:type:flags:since:until:was     empty parts at the end are omitted

    type           string bytes bool int32 int64 double, a message, or `{` and the type of a map's values
    flags          r repeated   p pointer   o omitempty   z omitzero   i inline
    since, until   first and last release that has the field; empty: the same as the message
    was            1.33=o      the flags up to and including 1.33; commas separate several entries, oldest first

Names are short: `core.v1.Pod` for `k8s.io.api.core.v1.Pod`, `meta.v1.Time` for `k8s.io.apimachinery.pkg.apis.meta.v1.Time`. The
file is read as a whole because it is small; the fields of a message are parsed on demand.
"""

import functools
import pkgutil
from typing import NamedTuple

from backstay.kube.release import OLDEST, Release

_NEVER = Release(999, 0)
_OPENSHIFT = ".openshift.io"
_DIRECTORIES = {
    "": "core",
    "rbac.authorization.k8s.io": "rbac",
    "flowcontrol.apiserver.k8s.io": "flowcontrol",
    "internal.apiserver.k8s.io": "apiserverinternal",
}
"""Groups whose package is not named after the first label of the group."""


class Field(NamedTuple):
    """A field as one release prints it. If `is_map`, `type` is the type of the map's values."""

    number: int
    json: str
    type: str
    is_map: bool
    is_repeated: bool
    is_pointer: bool
    omits_empty: bool
    omits_zero: bool
    is_inline: bool
    is_known: bool
    """Whether the release has the field. If not, the field is printed only if the stored object contains it."""


class Message(NamedTuple):
    """A message, and the first and last release that have it; `until` is None if the newest release still has it."""

    name: str
    since: Release
    until: Release | None
    words: tuple[str, ...]

    def fields(self, release: Release) -> tuple[Field, ...]:
        """The fields of the message as `release` prints them."""
        return tuple(_field(word, release) for word in self.words)

    def since_of_fields(self) -> dict[int, Release]:
        """The first release of each field that was added to the message later, by the number of the field."""
        found = {}
        for word in self.words:
            parts = word.split(":")
            if len(parts) > 4 and parts[4]:
                found[int(parts[0])] = Release.parse(parts[4])
        return found


class Table:
    """All messages by their short names."""

    def __init__(self, text: str) -> None:
        lines = (line for line in text.splitlines() if line and not line.startswith("#"))
        self._lines = {line.partition(" ")[0]: line for line in lines}
        self._packages: dict[str, Release] = {}

    def find(self, name: str) -> Message | None:
        """The message `name` (`core.v1.Pod`); None if no release has it."""
        line = self._lines.get(name)
        return _message(line) if line is not None else None

    def names(self) -> tuple[str, ...]:
        """Every message, in the order of the file."""
        return tuple(self._lines)

    def newest(self) -> Release:
        """The newest release in the table."""
        return max(
            max((message.since, *message.since_of_fields().values())) for message in map(self._read, self._lines)
        )

    def package_since(self, package: str) -> Release | None:
        """The first release with a message in `package` (`resource.v1`); None if there is none."""
        if not self._packages:
            for name in self._lines:
                found, since = name.rpartition(".")[0], _release(self._lines[name].split(" ", 2)[1], OLDEST)
                self._packages[found] = min(since, self._packages.get(found, since))
        return self._packages.get(package)

    def _read(self, name: str) -> Message:
        return _message(self._lines[name])


@functools.cache
def shipped_table() -> Table:
    """The table that is part of backstay."""
    files = (pkgutil.get_data(__package__, name) or b"" for name in ("messages.txt", "openshift.txt"))
    return Table(b"".join(files).decode())


def message_name(api_version: str, kind: str) -> str:
    """The message of a kind in an apiVersion: `core.v1.Pod` for `v1` and `Pod`."""
    group, slash, version = api_version.rpartition("/")
    directory = _DIRECTORIES.get(group) or group.split(".", 1)[0]
    if group.endswith(_OPENSHIFT):
        directory = f"openshift.{directory}"
    return f"{directory}.{version if slash else api_version}.{kind}"


@functools.cache
def _message(line: str) -> Message:
    name, since, until, *words = line.split(" ")
    return Message(name, _release(since, OLDEST), None if until == "-" else Release.parse(until), tuple(words))


@functools.cache
def _field(word: str, release: Release) -> Field:
    number, json, kind, *more = word.split(":")
    flags, since, until, was = (*more, "", "", "", "")[:4]
    for entry in was.split(",") if was else ():
        last, _, old_flags = entry.partition("=")
        if release <= Release.parse(last):
            flags = old_flags
            break
    is_known = _release(since, OLDEST) <= release <= _release(until, _NEVER) or release < OLDEST
    return Field(
        int(number), json, kind.lstrip("{"), kind.startswith("{"), "r" in flags, "p" in flags, "o" in flags,
        "z" in flags, "i" in flags, is_known,
    )  # fmt: skip


def _release(text: str, default: Release) -> Release:
    return Release.parse(text) if text and text != "-" else default
