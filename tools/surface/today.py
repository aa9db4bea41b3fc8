"""The surface of the product as it is: for each part, what has a name, and in which form.

It looks where a program would: through `from PACKAGE import NAME`, and not only at what `__all__` lists.
"""

from __future__ import annotations

import enum
import importlib
import inspect
from collections.abc import Iterator, Mapping
from types import ModuleType

from backstay import errors
from backstay.backups.agent.metrics import METRICS as RUN_METRICS
from backstay.cli.app import NAME, build_root
from backstay.cli.commands.explain.command import explanations
from backstay.cli.options import shared as options
from backstay.etcd import Client, ConnectionOptions
from backstay.server.calls.methods import CLIENT_STREAMS, PATHS, STREAMS
from backstay.server.http.metric_table import METRICS as SERVER_METRICS
from backstay.server.settings import FLAGS
from backstay.testing import pytest_plugin
from tools.generate_reference import context, contexts
from tools.surface import call_forms, command_forms

Part = Mapping[str, str]
"""The forms of one part of the surface by their names."""

FOR_PROGRAMS = ("backstay", "backstay.client", "backstay.testing")
"""The packages whose new names are promised at the next release. No name of another package joins the list."""
ONCE_PROMISED = (
    "backstay.blobs", "backstay.config", "backstay.crypto", "backstay.etcd", "backstay.etcd.asynchronous",
    "backstay.formats.bbolt", "backstay.formats.wal", "backstay.snapshot.restore", "backstay.snapshot.save",
    "backstay.sources", "backstay.store.durable", "backstay.store.engine",
)  # fmt: skip
"""Packages whose released names keep their parameters. Released names of all others can be imported, and may change otherwise."""
REACHED = ("auth", "cluster", "kv", "lease", "maintenance", "options")
"""What programs reach through a `Client`."""
FIXTURES = ("etcd", "etcd_factory")


def surface(released: Mapping[str, Part]) -> dict[str, Part]:
    """Every part. `released` has the names to look for beside the listed ones, and the shared options to write with."""
    shared = released.get("shared options") or shared_options()
    return {
        "shared options": shared,
        "commands": commands(shared),
        "exit statuses": {each.name: str(each.value) for each in errors.ExitStatus},
        "codes": {each.code: each.kind if each.exit is None else f"exit {each.exit}" for each in explanations()},
        "run metrics": {each.name: " ".join(each.labels) for each in RUN_METRICS},
        "server metrics": {each.name: each.kind for each in SERVER_METRICS},
        "server flags": {name: each.standing.value for name, each in FLAGS.items()},
        "server calls": {path: _streaming(op) for op, path in PATHS.items()},
        "python": python(released.get("python", {})),
        "importable": importable(released.get("importable", {})),
    }


def shared_options() -> Part:
    """The options that stand in most commands, so that the list names them once."""
    groups = {"connection": options.connection_parameters(), "reporting": options.reporting_parameters()}
    found = {name: command_forms.described(parameters, {}) for name, parameters in groups.items()}
    return {
        **found,
        "output": "--help --output= --write-out= -h -o= -w=",
        "etcdctl": "--hex= --max-recv-bytes= --max-request-bytes=",
    }


def commands(shared: Part) -> Part:
    """Every command and group by what is typed after `backstay`."""
    found = {}
    for ctx in contexts(context(build_root(), NAME)):
        path = ctx.command_path.partition(" ")[2]
        found[path] = command_forms.described(ctx.command.get_params(ctx), shared)
    return found


def _streaming(op: int) -> str:
    if op in CLIENT_STREAMS:
        return "stream of requests"
    return "stream of answers" if op in STREAMS else "one answer"


def python(released: Part) -> Part:
    """The names that programs call, with their parameters: `backstay.etcd.Client.close`."""
    found: dict[str, str] = {}
    for package in (*FOR_PROGRAMS, *ONCE_PROMISED):
        for name, thing in _released_names(package, released):
            found |= _forms(f"{package}.{name}", thing)
    with Client(ConnectionOptions.of(["http://127.0.0.1:1"])) as client:  # nothing is asked, so nothing is connected
        for name in REACHED:
            found |= _members(f"backstay.etcd.Client().{name}", type(getattr(client, name)))
    found = {name: form for name, form in found.items() if name in released}
    for package in FOR_PROGRAMS:
        for name in importlib.import_module(package).__all__:
            found |= _forms(f"{package}.{name}", getattr(importlib.import_module(package), name))
    fixtures = {name for name in FIXTURES if hasattr(pytest_plugin, name)}
    return found | {f"backstay.testing.pytest_plugin.{name}": call_forms.VALUE for name in fixtures}


def importable(released: Part) -> Part:
    """The released names of every other package, as far as they can still be imported."""
    return {
        f"{package}.{name}": call_forms.VALUE
        for package in sorted({name.rpartition(".")[0] for name in released})
        for name, _ in _released_names(package, released)
        if f"{package}.{name}" in released
    }


def _released_names(package: str, released: Part) -> Iterator[tuple[str, object]]:
    """What a package still has of the names that it had at a release."""
    module = _imported(package)
    had = {name.removeprefix(f"{package}.").partition(".")[0] for name in released if name.startswith(f"{package}.")}
    for name in sorted(had):
        if hasattr(module, name) or _imported(f"{package}.{name}") is not None:
            yield name, getattr(module, name)


def _imported(package: str) -> ModuleType | None:
    try:
        return importlib.import_module(package)
    except ModuleNotFoundError:
        return None


def _forms(path: str, thing: object) -> dict[str, str]:
    """One name, and what a class has below it."""
    if isinstance(thing, type) and issubclass(thing, enum.Enum):
        return {path: call_forms.VALUE} | {f"{path}.{each}": call_forms.VALUE for each in thing.__members__}
    own = {path: call_forms.described(thing) if callable(thing) else call_forms.VALUE}
    return own | (_members(path, thing) if isinstance(thing, type) else {})


def _members(path: str, owner: type) -> dict[str, str]:
    """The public attributes of a class, also those that it inherits."""
    return {
        f"{path}.{name}": call_forms.described(value) if callable(value) else call_forms.VALUE
        for name, value in inspect.getmembers(owner)
        if not name.startswith("_")
    }
