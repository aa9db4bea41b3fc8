"""Guards a member that systemd runs. The guard is written where etcd's settings are, so that it replaces them for every reader,
and disappears with them when somebody uninstalls the cluster:

    --config-file        etcd ignores everything else, so both settings are written into that file
    an environment file  if it sets one of the two settings, or if docker reads it with --env-file, as with kubespray
    a drop-in            otherwise; the unit itself stays unchanged

    /etc/systemd/system/etcd.service.d/sealed-by-backstay.conf
        [Service]
        Environment=ETCD_INITIAL_CLUSTER=cp1=https://10.0.0.1:2380 ETCD_INITIAL_CLUSTER_STATE=existing

etcd exits if both a flag and its variable are set. So if a flag sets one of the two settings, the drop-in replaces ExecStart: the
new command has both flags, and the variables are removed. Settings for a discovery service are removed in every form.

A form is used only if the merged settings, read again as systemd and docker read them, are guarded and do not conflict.
recover uses this module; `bootstrap_guard_manifest` explains the purpose of the guard.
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
"""The last drop-in in alphabetical order takes precedence, so this name comes after `override.conf` of `systemctl edit`."""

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
    """etcd's --config-file, or else the drop-in. Raises `OSError`, and `ValueError` if the unit cannot be parsed."""
    settings = read_unit(files, _unit_file(files, unit)).flags.get("config-file")
    return files.path(settings or f"{systemd_unit.DIRECTORIES[0]}/{unit}.d/{DROP_IN}")


def environment_file(files: HostFiles, unit: str) -> Path | None:
    """The environment file that `guard_unit` may change; None if there is none. Raises the errors of `guard_file`."""
    service = shell_scripts.unwrapped(files, systemd_unit.read_service(files, _unit_file(files, unit)))
    if container_commands.container_of(service.words) is not None:  # the unit's variables do not reach a container
        found = container_commands.environment_files(service.words)
    else:
        found = [
            path
            for path in service.environment_files
            if any(_ASSIGNMENT.match(f"{name}=") for name in systemd_syntax.variables(files.read_bytes(path)))
        ]
    return files.path(found[-1]) if found else None


def guard_unit(files: HostFiles, unit: str, name: str, peer_urls: Iterable[str], disk: Disk) -> None:
    """Make sure that the etcd of `unit` creates no cluster on an empty disk.

    Raises the errors of `guard_file`, and `ValueError` if no guard has an effect.
    """
    wanted = {MEMBERS: ",".join(f"{name}={url}" for url in peer_urls), STATE: EXISTING}
    drop_in, unit_file = guard_file(files, unit), _unit_file(files, unit)
    if drop_in.name != DROP_IN:
        rewrite(disk, drop_in, _with_settings(drop_in.read_text(), wanted).encode())
        return
    drop_in.unlink(missing_ok=True)  # remove an earlier guard, because the new guard depends on the settings without it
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
    """The files of a host as they would be after one change."""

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
    """`command` with these flags: existing flags are changed, and missing flags are added directly after the program."""
    changed = _FLAG.sub(lambda found: f"--{found['name']}={wanted[found['name']]}", _DISCOVERY.sub("", command))
    present = {found["name"] for found in _FLAG.finditer(command)}
    missing = "".join(f" --{name}={value}" for name, value in wanted.items() if name not in present)
    return _PROGRAM.sub(lambda found: found[0] + missing, changed, count=1)


def _with_variables(content: bytes, wanted: Mapping[str, str]) -> bytes:
    """An environment file with these settings. The values have no quotes, because docker would keep them as part of the value."""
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
    """The text of a --config-file with these settings and all other lines unchanged. Raises `ValueError` if that is impossible."""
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
    """`text` for a unit file, in which % begins a specifier."""
    return text.replace("%", "%%")
