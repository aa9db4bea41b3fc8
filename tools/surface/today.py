"""The surface of the product as it is: for each part, what has a name, and in which form."""

import enum
import importlib
import inspect
from collections.abc import Mapping

from backstay import errors
from backstay.backups.agent.metrics import METRICS as RUN_METRICS
from backstay.cli.app import NAME, build_root
from backstay.cli.commands.explain.command import explanations
from backstay.cli.options import shared as options
from backstay.server.calls.methods import CLIENT_STREAMS, PATHS, STREAMS
from backstay.server.http.metric_table import METRICS as SERVER_METRICS
from backstay.server.settings import FLAGS
from backstay.testing import pytest_plugin
from tools.generate_reference import context, contexts
from tools.surface import call_forms, command_forms

Part = Mapping[str, str]
"""The forms of one part of the surface by their names."""

PUBLIC_PACKAGES = ("backstay", "backstay.client", "backstay.testing")
"""The packages whose `__all__` is public. The classes of `backstay.errors` are tracked through their codes."""
FIXTURES = ("etcd", "etcd_factory")


def surface(released: Mapping[str, Part]) -> dict[str, Part]:
    """Return every part, written with the shared options of `released`."""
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
        "python": python(),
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


def python() -> Part:
    """Return the public Python names with their parameters, such as `backstay.client.Client.close`."""
    found: dict[str, str] = {}
    for package in PUBLIC_PACKAGES:
        module = importlib.import_module(package)
        for name in module.__all__:
            found |= _forms(f"{package}.{name}", getattr(module, name))
    fixtures = {name for name in FIXTURES if hasattr(pytest_plugin, name)}
    return found | {f"backstay.testing.pytest_plugin.{name}": call_forms.VALUE for name in fixtures}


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
