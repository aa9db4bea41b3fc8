"""Guards a member that systemd runs, with a drop-in: its unit and its environment files stay unchanged.

    /etc/systemd/system/etcd.service.d/sealed-by-backstay.conf
        [Service]
        Environment=ETCD_INITIAL_CLUSTER=cp1=https://10.0.0.1:2380 ETCD_INITIAL_CLUSTER_STATE=existing

Environment files override `Environment=`, and etcd exits if both a flag and its variable are set. So if an environment file or a
flag already sets one of these two settings, the drop-in replaces ExecStart: the new command has both flags, and the variables are
removed. With --config-file, etcd ignores everything else, so both settings are written into that file. Settings for a discovery
service are removed in the same way.

Afterwards this module reads the unit and its drop-ins again, merges them as systemd does, and checks that the guard has an effect.
recover uses this module; `bootstrap_guard_manifest` explains the purpose of the guard.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from backstay.durable import Disk, rewrite
from backstay.host.bootstrap_guard_manifest import DISCOVERY, EXISTING, MEMBERS, STATE, guarded_settings
from backstay.host.discovery import HostFiles, etcd_flags, systemd_unit
from backstay.host.discovery.systemd import read_unit

DROP_IN = "sealed-by-backstay.conf"
"""The last drop-in in alphabetical order takes precedence, so this name comes after `override.conf` of `systemctl edit`."""

_WHY = "# Written by `backstay recover`: on an empty disk this etcd waits until it joins its cluster again.\n"
_FLAG = re.compile(r"""--?(?P<name>initial-cluster(?:-state)?)(?:=|\s+)(?P<quote>["']?)[^\s"']*(?P=quote)""")
_DISCOVERY = re.compile(r"""\s--?discovery[\w-]*(?:=|\s+)(?P<quote>["']?)[^\s"']*(?P=quote)""")
_PROGRAM = re.compile(r"""(?:^|(?<=[\s@:+!|"'-]))(?:[\w./-]*/)?etcd(?=\s|$|["'])""")
_SETTING = re.compile(r"""["']?(?P<name>initial-cluster(?:-state)?|discovery[\w-]*)["']?\s*:""")


def guard_file(files: HostFiles, unit: str) -> Path:
    """The file that `guard_unit` creates or changes. Raises `OSError`, and `ValueError` if the unit cannot be parsed."""
    settings = read_unit(files, _unit_file(files, unit)).flags.get("config-file")
    return files.path(settings or f"{systemd_unit.DIRECTORIES[0]}/{unit}.d/{DROP_IN}")


def guard_unit(files: HostFiles, unit: str, name: str, peer_urls: Iterable[str], disk: Disk) -> None:
    """Make sure that the etcd of `unit` creates no cluster on an empty disk.

    Raises the errors of `guard_file`, and `ValueError` if no guard has an effect.
    """
    wanted = {MEMBERS: ",".join(f"{name}={url}" for url in peer_urls), STATE: EXISTING}
    drop_in, unit_file = guard_file(files, unit), _unit_file(files, unit)
    if drop_in.name != DROP_IN:
        rewrite(disk, drop_in, _with_settings(drop_in.read_text(encoding="utf-8"), wanted).encode())
        return
    drop_in.unlink(missing_ok=True)  # remove an earlier guard, because the new guard depends on the settings without it
    if _is_guarded(files, unit_file, wanted):
        return
    for form in _drop_ins(systemd_unit.read_service(files, unit_file), wanted):
        rewrite(disk, drop_in, form.encode())
        if _is_guarded(files, unit_file, wanted):
            return
    drop_in.unlink()
    raise ValueError(
        f"add --{STATE}={EXISTING} to etcd's flags by hand, because a systemd drop-in for {unit} cannot change these flags"
    )


def _is_guarded(files: HostFiles, unit_file: str, wanted: Mapping[str, str]) -> bool:
    settings = read_unit(files, unit_file).flags
    return settings == guarded_settings(settings, wanted)


def _unit_file(files: HostFiles, unit: str) -> str:
    found = systemd_unit.find_unit(files, unit)
    if found is None:
        raise ValueError(f"the file of the systemd unit {unit} was not found")
    return found


def _drop_ins(service: systemd_unit.UnitService, wanted: Mapping[str, str]) -> Iterator[str]:
    told = etcd_flags.of_words(service.arguments_of("etcd") or ())
    discovering = [name for name in etcd_flags.of_variables(service.variables) | told if name.startswith(DISCOVERY)]
    if not discovering and wanted.keys().isdisjoint(told):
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
            f"add `{STATE}: {EXISTING}` to etcd's --config-file by hand, because backstay can only edit a file "
            "with one setting per line"
        )
    return changed


def _escaped(text: str) -> str:
    """`text` for a unit file, in which % begins a specifier."""
    return text.replace("%", "%%")
