"""Finds the command that starts etcd in a shell script, such as an `ExecStart=` wrapper or an init script.

    #!/bin/bash
    . /etc/default/etcd
    exec /usr/bin/docker run -v $ETCD_DATA_DIR:/data quay.io/coreos/etcd:v3.5.9 etcd --data-dir=/data "$@"

The script is never executed. Every line is read, regardless of conditionals. `"$@"` is replaced with the service's
arguments, and variables are expanded using the values from the script and the files that it sources. Used by the
`systemd` module.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from backstay.host.discovery import command_lines, systemd_syntax
from backstay.host.discovery.container_commands import container_of
from backstay.host.discovery.host_files import HostFiles
from backstay.host.discovery.systemd_unit import UnitService

_SHELL = re.compile(r"#!.*\b(?:sh|bash|dash|ksh|openrc-run)\b")
_SOURCED = re.compile(r"(?:^|[\s;])(?:source|\.)\s+(/\S+)")
_ASSIGNMENT = re.compile(r"\s*(?:export\s+|readonly\s+|local\s+)?([A-Za-z_]\w*)=(.*)", re.ASCII)
_OWN_NAME = re.compile(r'(?:\$\(|`)basename "?\$0"?[)`]|\$\{0##\*/\}')
"""Matches a reference to the script's own name, from which init scripts often derive the names of their binary and
configuration file.
"""
_ALL_ARGUMENTS = ("$@", "$*", "${@}", "${*}")
_BEFORE_PROGRAM = frozenset({"exec", "nohup", "env", "setsid", "sudo", "nice", "daemon"})
_STARTERS = frozenset({"start-stop-daemon", "daemonize"})


def unwrapped(files: HostFiles, service: UnitService) -> UnitService:
    """Return `service` with its wrapper script replaced by the etcd command in that script. `service` is returned
    unchanged if it does not run a readable shell script that starts etcd.
    """
    words = service.words
    script = words[0] if words else ""
    text = script_text(files, script)
    if not text:
        return service
    arguments = words[1:]
    command, variables, sources = _read(files, text, arguments, {**service.variables, "0": script})
    if not command:
        return service
    found = replace(service, command=_quoted(command), variables=variables, files=[*service.files, script, *sources])
    return found if found.output else replace(found, output=command_lines.output_of(text))


def init_script(files: HostFiles, path: str) -> UnitService:
    """Parse an init script as a service. Raises `ValueError` if it does not start etcd."""
    service = unwrapped(files, UnitService([], f"{path} start", {}, "/"))
    if not service.files:
        raise ValueError("the init script does not start etcd")
    return service


def script_text(files: HostFiles, path: str) -> str:
    """Read a shell script. Return an empty string if the file is not a shell script or cannot be read."""
    try:
        text = files.read(path) if path.startswith("/") else ""
    except OSError, ValueError:
        return ""
    return text if _SHELL.match(text) else ""


def _read(
    files: HostFiles, text: str, arguments: Sequence[str], variables: Mapping[str, str]
) -> tuple[list[str], dict[str, str], list[str]]:
    """Parse a script and return the command that starts etcd, the final variable values and the files that it sources."""
    known, sources, found = dict(variables), [], list[tuple[int, list[str]]]()
    for line in command_lines.without_redirections(text.replace("\\\n", " ")).splitlines():
        if line.lstrip().startswith("#"):
            continue
        for path in _SOURCED.findall(command_lines.expand_text(line, known)):
            if files.is_file(path):
                known.update(systemd_syntax.variables(re.sub(rb"(?m)^\s*export\s+", b"", files.read_bytes(path))))
                sources.append(path)
        if (assignment := _ASSIGNMENT.fullmatch(line)) is not None:
            known[assignment[1]] = _value(assignment[2], known)
        found += _starts(line, arguments, known)
    # OpenRC scripts specify the binary in the `command` variable.
    if not found and (program := known.get("command", "")):
        found += _starts(f"{program} {known.get('command_args', '')}", arguments, known)
    return max(found, key=lambda candidate: candidate[0], default=(0, []))[1], known, sources


def _starts(line: str, arguments: Sequence[str], variables: Mapping[str, str]) -> Iterator[tuple[int, list[str]]]:
    """Yield (rank, command) for each command in `line` that starts etcd. The caller prefers the highest rank, which is
    2 for a command that passes flags or runs a container, and 1 for any other.

    Commands that only mention etcd, such as `docker stop etcd`, are ignored.
    """
    for part in re.split(r"&&|\|\||[;|]", line):
        try:
            words = command_lines.split_words(part)
        except ValueError:
            continue
        words = [argument for word in words for argument in (arguments if word in _ALL_ARGUMENTS else [word])]
        words = command_lines.expand_variables(words, variables)
        if any(posixpath.basename(word) in _STARTERS for word in words) and "--" in words:
            program = next((word for word in words if posixpath.basename(word) == "etcd"), "")
            words = [program, *words[words.index("--") + 1 :]]
        while words and (words[0] in _BEFORE_PROGRAM or _ASSIGNMENT.fullmatch(words[0]) or words[0] == "&"):
            words = words[1:]
        # Recurse into nested scripts, such as the argument of `sh -c`.
        for script in (word for word in words if " " in word and "etcd" in word):
            yield from _starts(script, arguments, variables)
        if container_of(words) is not None:
            yield 2, words
        elif words and posixpath.basename(words[0]) == "etcd":
            yield 1 + any(word.startswith("-") for word in words[1:]), words


def _value(text: str, variables: Mapping[str, str]) -> str:
    """Return the value of a shell assignment, or an empty string if it cannot be evaluated."""
    text = _OWN_NAME.sub(lambda _: posixpath.basename(variables.get("0", "")), text)
    if "$(" in text or "`" in text:
        return ""
    try:
        words = command_lines.split_words(text)
    except ValueError:
        return ""
    return command_lines.expand_text(words[0], variables) if words else ""


def _quoted(words: Sequence[str]) -> str:
    """Join `words` into an `ExecStart=` value using systemd's quoting rules."""
    return " ".join('"' + word.replace("\\", "\\\\").replace('"', '\\"') + '"' for word in words)
