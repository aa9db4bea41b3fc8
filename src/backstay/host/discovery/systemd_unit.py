"""Reads a systemd service by merging its unit file with its drop-ins, as described in systemd.unit(5).

    /etc/systemd/system/etcd.service                  the unit file: the first directory that has one wins
    /usr/lib/systemd/system/etcd.service.d/10-a.conf  drop-ins: collected from all directories and sorted by name;
    /etc/systemd/system/etcd.service.d/10-a.conf      if two have the same name, the first directory wins

Only the relevant `[Service]` settings are read: ExecStart=, Environment=, EnvironmentFile=, UnsetEnvironment=,
WorkingDirectory=, User=, Group=, LimitNOFILE=, StandardOutput= and Type=. Only common specifiers such as %i are
expanded.
"""

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from backstay.host.discovery.host_files import HostFiles, Presence
lazy from backstay.host.discovery import command_lines, systemd_syntax

DIRECTORIES = (
    "/etc/systemd/system",
    "/run/systemd/system",
    "/run/systemd/generator",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
)
"""The systemd unit directories, in order of precedence. On most hosts, the last two are the same directory.

Generators such as Podman's Quadlet rewrite the units in `generator` on every reload. For those units, `SourcePath=`
specifies the file to edit.
"""

_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)=(.*)", re.ASCII | re.DOTALL)
_PREFIXES = "@-:+!|"
_TO_FILES = ("file", "append", "truncate")


@dataclass(frozen=True, slots=True)
class UnitService:
    """The merged settings of a systemd service. Missing settings are empty strings.

    `files` lists the files that define the service: the unit (or its `SourcePath=`), its drop-ins and then the
    environment files. `command` is the last `ExecStart=`.
    """

    files: Sequence[str]
    command: str
    variables: Mapping[str, str]
    working_directory: str
    user: str = ""
    group: str = ""
    open_files: str = ""
    type: str = ""
    output: str = ""
    """The file to which the service writes its output, or an empty string if it logs to the journal."""
    environment_files: Sequence[str] = ()
    """The files listed in `EnvironmentFile=`. Later files override earlier ones."""

    @property
    def words(self) -> list[str]:
        """The command split into words, with environment variables expanded."""
        return command_lines.expand_variables(systemd_syntax.words(self.command.lstrip(_PREFIXES)), self.variables)

    def arguments_of(self, program: str) -> list[str] | None:
        """Return the arguments passed to `program` with environment variables expanded, or None if the service does not run it."""
        found = command_lines.arguments_of(program, systemd_syntax.words(self.command.lstrip(_PREFIXES)))
        return command_lines.expand_variables(found, self.variables) if found is not None else None


@dataclass(slots=True)
class _Lines:
    """The values of each `[Service]` setting, in the order in which systemd reads them.

    Drop-ins append values, and an empty value resets the setting.
    """

    commands: list[str] = field(default_factory=list)
    assignments: list[str] = field(default_factory=list)
    files: list[str] = field(default_factory=list)
    working_directories: list[str] = field(default_factory=list)
    unset: list[str] = field(default_factory=list)
    users: list[str] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    open_files: list[str] = field(default_factory=list)
    outputs: list[str] = field(default_factory=list)
    types: list[str] = field(default_factory=list)

    def take(self, name: str, value: str) -> None:
        lists = {
            "ExecStart": self.commands,
            "Environment": self.assignments,
            "EnvironmentFile": self.files,
            "WorkingDirectory": self.working_directories,
            "UnsetEnvironment": self.unset,
            "User": self.users,
            "Group": self.groups,
            "LimitNOFILE": self.open_files,
            "StandardOutput": self.outputs,
            "Type": self.types,
        }
        if (lines := lists.get(name)) is not None:
            if value:
                lines.append(value)
            else:
                lines.clear()


def find_unit(files: HostFiles, name: str) -> str | None:
    """Return the path of the unit file for `name`, or None if it does not exist or the unit is masked.

    An instance such as `etcd@main.service` usually has no file of its own. In that case, return the path that it would
    have next to its template, `etcd@.service`.
    """
    for unit_name in dict.fromkeys([name, _template_of(name)]):
        for directory in DIRECTORIES:
            if files.presence(f"{directory}/{unit_name}") is not Presence.ABSENT:
                return None if _is_masked(files, f"{directory}/{unit_name}") else f"{directory}/{name}"
    return None


def _template_of(path: str) -> str:
    """Return the template for a unit instance, such as `etcd@.service` for `etcd@main.service`. Other names are
    returned unchanged.
    """
    return re.sub(r"@[^/]*(\.\w+)$", r"@\1", path)


def unit_names(files: HostFiles, pattern: str) -> list[str]:
    """Return the sorted names of all units that match the glob `pattern`, including enabled template instances."""
    wanted = [name for directory in DIRECTORIES for name in files.names(directory, "*.wants")]
    names = {
        posixpath.basename(path) for directory in (*DIRECTORIES, *wanted) for path in files.names(directory, pattern)
    }
    return sorted(name for name in names if "@." not in name)


def is_enabled(files: HostFiles, name: str) -> bool:
    """Check whether the unit is enabled to start at boot."""
    wanted = (link for directory in DIRECTORIES for link in files.names(directory, "*.wants"))
    return any(files.names(directory, name) for directory in wanted)


def read_service(files: HostFiles, path: str) -> UnitService:
    """Read the service defined by the unit file at `path` and its drop-ins. Raises `OSError`, or `ValueError` if a file
    is invalid.
    """
    unit = posixpath.basename(path)
    lines = _Lines()
    own = path if files.presence(path) is not Presence.ABSENT else _template_of(path)
    sources = [own, *_drop_ins(files, unit)]
    for source in sources:
        for section, name, value in systemd_syntax.settings(files.read_bytes(source)):
            if section == "Service":
                lines.take(name, value)
            elif name == "SourcePath" and files.is_file(value):
                sources[0] = value
    if not lines.commands:
        # Raise a more specific error if the unit is not valid UTF-8, which systemd cannot read either.
        files.read(own)
        raise ValueError("the systemd unit does not define ExecStart=")
    variables: dict[str, str] = {}
    for line in lines.assignments:
        for word in systemd_syntax.words(_specified(line, unit, files)):
            if assignment := _ASSIGNMENT.fullmatch(word):
                variables[assignment[1]] = assignment[2]
    environment = [found for line in lines.files for found in _environment_files(files, _specified(line, unit, files))]
    for source in environment:
        variables.update(systemd_syntax.variables(files.read_bytes(source)))
    for name in " ".join(lines.unset).split():
        variables.pop(name, None)

    def last(values: Sequence[str]) -> str:
        return _specified(values[-1], unit, files) if values else ""

    directory, user, group = map(last, (lines.working_directories, lines.users, lines.groups))
    output = last(lines.outputs).partition(":")
    return UnitService(
        [*sources, *environment],
        last(lines.commands),
        variables,
        directory.lstrip("-"),
        user,
        group,
        open_files=last(lines.open_files),
        type=last(lines.types),
        output=output[2] if output[0] in _TO_FILES else "",
        environment_files=environment,
    )


def _drop_ins(files: HostFiles, unit: str) -> list[str]:
    """Return the drop-ins for `unit`, its template and all services, in the order in which systemd reads them."""
    stem, dot, kind = unit.rpartition(".")
    template, at, _ = stem.partition("@")
    parts = stem.split("-")[:-1]  # The drop-ins in `etcd-.service.d` also apply to `etcd-main.service`.
    truncated = ["-".join(parts[:length]) + f"-.{kind}.d" for length in range(len(parts), 0, -1)]
    folders = [f"{unit}.d", *([f"{template}@{dot}{kind}.d"] if at else []), *truncated, f"{kind}.d"]
    found: dict[str, str] = {}
    for folder in folders:
        for directory in DIRECTORIES:
            for path in files.names(f"{directory}/{folder}", "*.conf"):
                found.setdefault(posixpath.basename(path), path)
    return [path for _, path in sorted(found.items()) if not _is_masked(files, path)]


def _is_masked(files: HostFiles, path: str) -> bool:
    """Check whether a unit or drop-in is masked, which means that it is a symlink to `/dev/null`."""
    return files.presence(path) is Presence.PRESENT and not files.is_file(path)


def _environment_files(files: HostFiles, line: str) -> list[str]:
    """Return the files that match one `EnvironmentFile=` value, which may be a glob. A leading `-` makes the file optional."""
    path = line.lstrip("-")
    folder, name = posixpath.split(path)
    if any(letter in name for letter in "*?["):
        return files.names(folder, name)
    return [] if line.startswith("-") and files.presence(path) is Presence.ABSENT else [path]


def _specified(text: str, unit: str, files: HostFiles) -> str:
    """Expand systemd specifiers such as `%i` in `text` for the given unit."""
    if "%" not in text:
        return text
    host, machine = _first_line(files, "/etc/hostname", "%H"), _first_line(files, "/etc/machine-id", "%m")
    stem = unit.rpartition(".")[0]
    prefix, _, instance = stem.partition("@")
    known = {"%p": prefix, "%i": instance, "%I": instance, "%N": stem, "%n": unit, "%H": host, "%m": machine, "%%": "%"}
    return re.sub(r"%.", lambda found: known.get(found[0], found[0]), text)


def _first_line(files: HostFiles, path: str, otherwise: str) -> str:
    try:
        return files.read(path).strip()
    except OSError, ValueError:
        return otherwise
