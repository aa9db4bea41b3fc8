"""Complete Kubernetes resource types, namespaces and object names from the source given on the command line, as kubectl
does from its cluster.
"""

import itertools
from collections.abc import Iterator
from contextlib import contextmanager

from backstay.cli.commands.completion.command_line import Line
lazy from backstay.errors import BackstayError
lazy from backstay.kube.objects import Choice, Objects, Settings, open_objects
lazy from backstay.kube.resources import BUILT_IN
lazy from backstay.resolve.connection_options import resolve
lazy from backstay.resolve.repositories import Access
lazy from backstay.resolve.sources import Sources
lazy from backstay.telemetry import SilentReporter

_MOST = 500
"""The maximum number of object names to offer for a resource type."""
_CONNECTION = (
    "endpoints",
    "cacert",
    "cert",
    "key",
    "user",
    "password",
    "insecure_skip_tls_verify",
    "insecure_transport",
)


def namespaces(line: Line) -> list[str]:
    """Return the namespaces in the source given on the command line."""
    with _opened(line) as objects:
        return [head.identity.name for head in objects.heads(Choice(objects.find("namespaces")))]


def kinds_and_names(line: Line) -> list[str]:
    """Complete resource types for the first argument and object names for later arguments. The TYPE/NAME and TYPE,TYPE
    forms are also supported.
    """
    words = line.arguments if line.option("--from") else line.arguments[1:]
    kind, slash, _ = line.incomplete.partition("/")
    if slash:
        return [f"{kind}/{name}" for name in _names(line, kind)]
    if words and "/" not in words[0]:
        return _names(line, words[0])
    before, comma, _ = line.incomplete.rpartition(",")
    return [f"{before}{comma}{kind_name}" for kind_name in kinds(line)]


def kinds(line: Line) -> list[str]:
    """Return the resource types in the source, or the built-in types if the source cannot be opened."""
    resources = BUILT_IN
    try:
        with _opened(line) as objects:
            resources = tuple(objects.resources)
    except BackstayError, OSError:
        pass
    return ["all", *dict.fromkeys(resource.resource for resource in resources if not resource.is_special)]


def _names(line: Line, kind: str) -> list[str]:
    everywhere = line.option("-A", "--all-namespaces") == "true"
    with _opened(line) as objects:
        resource = objects.find(kind)
        namespace = line.option("-n", "--namespace") or "default"
        choice = Choice(resource, namespace if resource.namespaced and not everywhere else None)
        return [head.identity.name for head in itertools.islice(objects.heads(choice), _MOST)]


@contextmanager
def _opened(line: Line) -> Iterator[Objects]:
    """Open the source given on the command line and yield its Kubernetes objects. Raise an error if it cannot be opened."""
    flags = {name: line.options.get(f"--{name.replace('_', '-')}") for name in _CONNECTION}
    connection = resolve({name: (value,) for name, value in flags.items() if value}, line.environment)
    identity = line.option("-i", "--identity")
    access = Access.from_arguments((identity,) if identity else (), line.environment, config=line.option("--config"))
    source = line.option("--from") or line.arguments[0]
    sources = Sources(connection, access, at=line.option("--at"))
    with sources.open(source, SilentReporter()) as opened, open_objects(opened, Settings()) as objects:
        yield objects
