"""Parse the protobuf message tables `messages.txt` and `openshift.txt`.

Each line describes one message as space-separated words:

    core.v1.CSI 1.21 - 1:name:string:o 2:size:int64:po:1.24 3:tags:{string:o

The line starts with the message name, its first release (`-` for the oldest) and its last release (`-` if it still
exists). Each remaining word is a field in the form `number:json name:type:flags:since:until:was`, with trailing empty
parts omitted:

    type           string bytes bool int32 int64 double, a message name, or `{` and a map's value type
    flags          r repeated   p pointer   o omitempty   z omitzero   i inline
    since, until   the first and last release with the field; if empty, the same as for the message
    was            earlier flags, comma-separated and oldest first: 1.33=o means `o` up to and including 1.33

Names are abbreviated, so `k8s.io.api.core.v1.Pod` becomes `core.v1.Pod` and `k8s.io.apimachinery.pkg.apis.meta.v1.Time`
becomes `meta.v1.Time`. The files are small enough to be read in full, but the fields of a message are parsed on demand.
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
"""The protobuf package names of some API groups. Other names are derived from the first label of the group."""


class Field(NamedTuple):
    """A protobuf field, with the rules by which a particular Kubernetes release converts it to JSON. For a map, `type`
    is the value type.
    """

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
    """Whether the field exists in this Kubernetes release. If not, the field appears in the JSON only when the stored
    object contains it.
    """


class Message(NamedTuple):
    """A protobuf message and the range of Kubernetes releases that have it. `until` is None if the newest release still has it."""

    name: str
    since: Release
    until: Release | None
    words: tuple[str, ...]

    def fields(self, release: Release) -> tuple[Field, ...]:
        """Return the message's fields as the given release prints them."""
        return tuple(_field(word, release) for word in self.words)

    def since_of_fields(self) -> dict[int, Release]:
        """Return the release that introduced each field, keyed by field number. Fields that are as old as the message
        are omitted.
        """
        found = {}
        for word in self.words:
            parts = word.split(":")
            if len(parts) > 4 and parts[4]:
                found[int(parts[0])] = Release.parse(parts[4])
        return found


class Table:
    """The protobuf messages of all known Kubernetes releases, indexed by short name."""

    def __init__(self, text: str) -> None:
        lines = (line for line in text.splitlines() if line and not line.startswith("#"))
        self._lines = {line.partition(" ")[0]: line for line in lines}
        self._packages: dict[str, Release] = {}

    def find(self, name: str) -> Message | None:
        """Look up a message by its short name, such as `core.v1.Pod`. Return None if it is unknown."""
        line = self._lines.get(name)
        return _message(line) if line is not None else None

    def names(self) -> tuple[str, ...]:
        """Return the names of all messages, in file order."""
        return tuple(self._lines)

    def newest(self) -> Release:
        """Return the newest Kubernetes release in the table."""
        return max(
            max((message.since, *message.since_of_fields().values())) for message in map(self._read, self._lines)
        )

    def package_since(self, package: str) -> Release | None:
        """Return the first release that has a message in `package` (such as `resource.v1`), or None if the package is unknown."""
        if not self._packages:
            for name in self._lines:
                found, since = name.rpartition(".")[0], _release(self._lines[name].split(" ", 2)[1], OLDEST)
                self._packages[found] = min(since, self._packages.get(found, since))
        return self._packages.get(package)

    def _read(self, name: str) -> Message:
        return _message(self._lines[name])


@functools.cache
def shipped_table() -> Table:
    """Return the message table that is bundled with backstay."""
    files = (pkgutil.get_data(__package__, name) or b"" for name in ("messages.txt", "openshift.txt"))
    return Table(b"".join(files).decode())


def message_name(api_version: str, kind: str) -> str:
    """Return the protobuf message name for an API version and kind, such as `core.v1.Pod` for `v1` and `Pod`."""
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
