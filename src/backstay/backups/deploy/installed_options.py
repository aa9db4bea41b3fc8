"""Read the options that a cluster's systemd units were installed with, so that redeploying does not silently drop any
of them.

The options are parsed from the unit files, which may have been written by any release.
"""

import contextlib
import itertools
from pathlib import Path, PurePosixPath
from typing import NamedTuple, Protocol

from backstay.backups.deploy.deployment import deployment_name
from backstay.errors.suggest import Command, fragment
from backstay.runtime import machine
from backstay.telemetry import Reporter
lazy from backstay.host.discovery import systemd_syntax


class UnitOptions(NamedTuple):
    """The values of the `deploy systemd` options.

    An option that was not given is normally empty. `metrics_dir` is None instead, because an empty value disables
    metrics.
    """

    program: tuple[str, ...] = ()
    config: str = ""
    state_dir: str = ""
    metrics_dir: str | None = None
    identity: str = ""


class HostSettings(Protocol):
    """The settings in backstay.toml that a command-line option can override."""

    @property
    def state_dir(self) -> Path | None: ...

    @property
    def metrics_dir(self) -> Path | None: ...


def installed_options(cluster: str, directory: Path) -> UnitOptions:
    """Return the options used by the units of `cluster` that are installed in `directory`."""
    name = deployment_name(cluster)
    agent = _command(directory / f"{name}.service")
    metrics_file = _value(agent, "--metrics-file")
    return UnitOptions(
        program=tuple(itertools.takewhile(lambda word: word != "run", agent)),
        config=_value(agent, "--config"),
        state_dir=_value(agent, "--state-dir"),
        metrics_dir=str(PurePosixPath(metrics_file).parent) if metrics_file else None,
        identity=_value(_command(directory / f"{name}-maintain.service"), "--identity"),
    )


def with_installed(
    wanted: UnitOptions, installed: UnitOptions, configured: HostSettings, reporter: Reporter
) -> UnitOptions:
    """Combine the requested options (`wanted`) with the options of the installed units, and report which are kept and
    which change.

    `--state-dir`, `--metrics-dir` and `--identity` keep their installed values unless the command line or backstay.toml
    overrides them.
    """

    def chosen(option: str, given: str | None, setting: Path | None, old: str | None) -> str | None:
        if given is not None or not old or old == str(setting):
            return given
        if setting is not None:
            reporter.note(
                f"the installed units use `{fragment('{} {}', Command(option), old)}`, which is now overridden by "
                f"{setting} in backstay.toml"
            )
            return None
        if old != str(machine.system_state()):
            reporter.note(
                f"the systemd units will continue to use `{fragment('{} {}', Command(option), old)}` from the "
                "previous deployment"
            )
        return old

    for what, old, new in (
        ("start", installed.program, wanted.program),
        ("read", (installed.config,), (wanted.config,)),
    ):
        if any(old) and old != new:
            reporter.note(f"the units now {what} {' '.join(new)} instead of {' '.join(old)}")
    return wanted._replace(
        state_dir=chosen("--state-dir", wanted.state_dir or None, configured.state_dir, installed.state_dir) or "",
        metrics_dir=chosen("--metrics-dir", wanted.metrics_dir, configured.metrics_dir, installed.metrics_dir),
        identity=chosen("--identity", wanted.identity or None, None, installed.identity) or "",
    )


def _command(unit: Path) -> list[str]:
    with contextlib.suppress(OSError, ValueError):
        for setting in systemd_syntax.settings(unit.read_bytes()):
            if setting.name == "ExecStart":
                return [word.replace("%%", "%").replace("$$", "$") for word in systemd_syntax.words(setting.value)]
    return []


def _value(words: list[str], option: str) -> str:
    return next((value for word, value in itertools.pairwise(words) if word == option), "")
