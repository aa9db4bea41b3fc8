"""Adds a bootstrap guard to a member managed by systemd, so that etcd cannot create a new cluster on an empty disk.

The guard is written where etcd's settings are defined, so that every tool that reads them sees it and uninstalling the
cluster removes it:

    --config-file        etcd ignores everything else, so both settings are written into that file
    an environment file  if it sets one of the two settings, or if docker reads it with --env-file, as with kubespray
    a drop-in            otherwise; the unit itself stays unchanged

    /etc/systemd/system/etcd.service.d/sealed-by-backstay.conf
        [Service]
        Environment=ETCD_INITIAL_CLUSTER=cp1=https://10.0.0.1:2380 ETCD_INITIAL_CLUSTER_STATE=existing

etcd exits if a flag and its environment variable are both set. If either setting is given as a flag, the drop-in
therefore replaces `ExecStart` with a command that has both flags, and unsets the environment variables. Discovery
settings are removed in all cases.

A method is used only if the resulting settings, re-read as systemd and Docker would read them, include the guard and do
not conflict. This module is used by `recover`. See `bootstrap_guard_manifest` for why the guard is needed.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from backstay.durable import Disk, rewrite
from backstay.host.bootstrap_guard_manifest import DISCOVERY, EXISTING, MEMBERS, STATE, guarded_settings
from backstay.host.discovery import (
    HostFiles,
    container_commands,
    etcd_flags,
    shell_scripts,
    systemd_syntax,
    systemd_unit,
)
from backstay.host.discovery.systemd import read_unit

DROP_IN = "sealed-by-backstay.conf"
"""The file name of the systemd drop-in. The alphabetically last drop-in wins, so this name sorts after the
`override.conf` that `systemctl edit` creates.
"""

_WHY = """\
# Written by `backstay recover`: on an empty disk this etcd waits until it joins its cluster again.
# Delete this file before you install a new cluster on this host.
"""
_ASSIGNMENT = re.compile(r"\s*(?P<name>ETCD_INITIAL_CLUSTER(?:_STATE)?|ETCD_DISCOVERY\w*)\s*=")
_FLAG = re.compile(r"""--?(?P<name>initial-cluster(?:-state)?)(?:=|\s+)(?P<quote>["']?)[^\s"']*(?P=quote)""")
_DISCOVERY = re.compile(r"""\s--?discovery[\w-]*(?:=|\s+)(?P<quote>["']?)[^\s"']*(?P=quote)""")
_PROGRAM = re.compile(r"""(?:^|(?<=[\s@:+!|"'-]))(?:[\w./-]*/)?etcd(?=\s|$|["'])""")
_SETTING = re.compile(r"""["']?(?P<name>initial-cluster(?:-state)?|discovery[\w-]*)["']?\s*:""")


def guard_file(files: HostFiles, unit: str) -> Path:
    """Return the file for the bootstrap guard, the settings that stop etcd from creating a new cluster. This is etcd's
    `--config-file` if it has one, or else a systemd drop-in. `guard_unit` may edit an environment file instead of
    writing the drop-in.

    Raises `ValueError` if the unit cannot be parsed, and may raise `OSError`.
    """
    settings = read_unit(files, _unit_file(files, unit)).flags.get("config-file")
    return files.path(settings or f"{systemd_unit.DIRECTORIES[0]}/{unit}.d/{DROP_IN}")


def environment_file(files: HostFiles, unit: str) -> Path | None:
    """Return the environment file in which `guard_unit` may write the settings that stop etcd from creating a new
    cluster, or None if there is none. Raises the same errors as `guard_file`.
    """
    service = shell_scripts.unwrapped(files, systemd_unit.read_service(files, _unit_file(files, unit)))
    # The unit's environment variables are not passed to the container.
    if container_commands.container_of(service.words) is not None:
        found = container_commands.environment_files(service.words)
    else:
        found = [
            path
            for path in service.environment_files
            if any(_ASSIGNMENT.match(f"{name}=") for name in systemd_syntax.variables(files.read_bytes(path)))
        ]
    return files.path(found[-1]) if found else None


def guard_unit(files: HostFiles, unit: str, name: str, peer_urls: Iterable[str], disk: Disk) -> None:
    """Configure the etcd in `unit` so that it does not create a new cluster on an empty disk.

    Raises `OSError`, or `ValueError` if the unit cannot be parsed or its settings cannot be overridden.
    """
    wanted = {MEMBERS: ",".join(f"{name}={url}" for url in peer_urls), STATE: EXISTING}
    drop_in, unit_file = guard_file(files, unit), _unit_file(files, unit)
    if drop_in.name != DROP_IN:
        rewrite(disk, drop_in, _with_settings(drop_in.read_text(), wanted).encode())
        return
    # Remove the drop-in from any earlier run, so that the new one is based on the unit's original settings.
    drop_in.unlink(missing_ok=True)
    if _is_guarded(files, unit_file, wanted):
        return
    if (environment := environment_file(files, unit)) is not None:
        changed = _with_variables(environment.read_bytes(), wanted)
        if _is_guarded(_WithChangedFile(files.root, environment, changed), unit_file, wanted):
            rewrite(disk, environment, changed)
            return
    for form in _drop_ins(systemd_unit.read_service(files, unit_file), wanted):
        rewrite(disk, drop_in, form.encode())
        if _is_guarded(files, unit_file, wanted):
            return
    drop_in.unlink()
    raise ValueError(
        f"add --{STATE}={EXISTING} to the etcd flags manually, because a systemd drop-in for {unit} cannot change these flags"
    )


class _WithChangedFile(HostFiles):
    """A view of the host's files in which the content of one file is replaced."""

    def __init__(self, root: Path, changed: Path, content: bytes) -> None:
        super().__init__(root)
        self._changed, self._content = changed, content

    def read_bytes(self, host_path: str) -> bytes:
        return self._content if self.path(host_path) == self._changed else super().read_bytes(host_path)


def _is_guarded(files: HostFiles, unit_file: str, wanted: Mapping[str, str]) -> bool:
    etcd = read_unit(files, unit_file)
    return etcd.flags == guarded_settings(etcd.flags, wanted) and wanted.keys().isdisjoint(etcd.set_twice)


def _unit_file(files: HostFiles, unit: str) -> str:
    found = systemd_unit.find_unit(files, unit)
    if found is None:
        raise ValueError(f"the unit file for {unit} was not found")
    return found


def _drop_ins(service: systemd_unit.UnitService, wanted: Mapping[str, str]) -> Iterator[str]:
    configured = etcd_flags.of_words(service.arguments_of("etcd") or ())
    discovering = [
        name for name in etcd_flags.of_variables(service.variables) | configured if name.startswith(DISCOVERY)
    ]
    if not discovering and wanted.keys().isdisjoint(configured):
        settings = " ".join(f"{_variable(name)}={value}" for name, value in wanted.items())
        yield f"{_WHY}[Service]\nEnvironment={_escaped(settings)}\n"
    command = _escaped(_with_flags(service.command, wanted))
    unset = " ".join(map(_variable, [*wanted, *discovering]))
    yield f"{_WHY}[Service]\nUnsetEnvironment={unset}\nExecStart=\nExecStart={command}\n"


def _variable(name: str) -> str:
    return f"{etcd_flags.VARIABLE_PREFIX}{name.upper().replace('-', '_')}"


def _with_flags(command: str, wanted: Mapping[str, str]) -> str:
    """Return `command` with the `wanted` flags. Existing flags are updated, and missing flags are inserted directly
    after the etcd binary.
    """
    changed = _FLAG.sub(lambda found: f"--{found['name']}={wanted[found['name']]}", _DISCOVERY.sub("", command))
    present = {found["name"] for found in _FLAG.finditer(command)}
    missing = "".join(f" --{name}={value}" for name, value in wanted.items() if name not in present)
    return _PROGRAM.sub(lambda found: found[0] + missing, changed, count=1)


def _with_variables(content: bytes, wanted: Mapping[str, str]) -> bytes:
    """Return the environment file with the `wanted` settings applied. Values are not quoted, because Docker would treat
    the quotes as part of the value.
    """
    lines, missing = [], {_variable(name): value for name, value in wanted.items()}
    for line in content.decode("utf-8", "surrogateescape").removesuffix("\n").split("\n"):
        found = _ASSIGNMENT.match(line)
        if found is None:
            lines.append(line)
        elif found["name"] in missing:
            lines.append(f"{found['name']}={missing.pop(found['name'])}")
    lines += [f"{name}={value}" for name, value in missing.items()]
    return "".join(f"{line}\n" for line in lines).encode("utf-8", "surrogateescape")


def _with_settings(text: str, wanted: Mapping[str, str]) -> str:
    """Return etcd's config file with the `wanted` settings applied and unrelated lines preserved. Raises `ValueError`
    if it cannot be edited line by line.
    """
    lines, missing = [], dict(wanted)
    for line in text.splitlines():
        found = _SETTING.match(line)
        if found is None:
            lines.append(line)
        elif found["name"] in missing:
            lines.append(f'{found["name"]}: "{missing.pop(found["name"])}"')
    changed = "\n".join([*lines, *(f'{name}: "{value}"' for name, value in missing.items())]) + "\n"
    if etcd_flags.of_yaml(changed) != guarded_settings(etcd_flags.of_yaml(text), wanted):
        raise ValueError(
            f"add `{STATE}: {EXISTING}` to the etcd --config-file manually, because backstay can only edit files that "
            "have one setting per line"
        )
    return changed


def _escaped(text: str) -> str:
    """Escape `text` for a systemd unit file, in which `%` introduces a specifier."""
    return text.replace("%", "%%")
