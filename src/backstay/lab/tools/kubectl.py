"""Simulated kubectl that supports get, apply, create, replace and delete for the objects in the lab's etcd.

It works while the lab's API server is ready, and uses that server's flags, certificate and encryption. It is not a full
kubectl: there are no controllers, so a Deployment creates no pods here, and no defaults are filled in.
"""

import base64
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from backstay.errors import BackstayError
from backstay.errors.suggest import quoted
from backstay.lab.cluster.launcher import wait_for
from backstay.lab.cluster.object_store import ObjectStore, Refused
from backstay.lab.cluster.scene import Scene
from backstay.lab.isolation import fence
from backstay.lab.tools import here
from backstay.runtime import file_status

_WRITES = ("apply", "create", "replace")
_WITH_VALUE = (
    "-n",
    "--namespace",
    "-f",
    "--filename",
    "-o",
    "--output",
    "-l",
    "--selector",
    "--grace-period",
    "--timeout",
    "--from-literal",
)
_ENDINGS = (".json", ".yaml", ".yml")
_ELSEWHERE = ("--kubeconfig", "--context", "--cluster", "--server", "-s")
_FLAGS = ("etcd-servers", "etcd-cafile", "etcd-certfile", "etcd-keyfile", "encryption-provider-config")


class _Loader(yaml.SafeLoader):
    """A YAML loader that, like kubectl, leaves timestamps as strings."""


_Loader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if not tag.endswith(":timestamp")]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
}


def main(arguments: list[str]) -> int:
    """Run the simulated kubectl command and return its exit status."""
    if named := next((argument for argument in arguments if argument.partition("=")[0] in _ELSEWHERE), ""):
        sys.stderr.write(f"error: {named.partition('=')[0]}: this kubectl only works with the lab's cluster\n")
        return 1
    verb = next(iter(_parsed(arguments)[1]), "")
    if not verb or verb not in ("get", "delete", *_WRITES):
        sys.stdout.write(f"{__doc__}")
        return 0 if not verb or verb in ("help", "version") else 1
    scene = here.scene()
    try:
        flags = api_server_flags(scene)
        if verb == "create" and "job" in arguments:
            return _start_job(scene, arguments)
        rest = arguments[: arguments.index(verb)] + arguments[arguments.index(verb) + 1 :]
        if verb == "get":
            return _get(rest, flags)
        with ObjectStore(flags) as store:
            lines = _delete(store, rest) if verb == "delete" else _write(store, verb, rest)
            for line in lines:
                sys.stdout.write(f"{line}\n")
    except Refused as refused:
        sys.stderr.write(f"{refused}\n")
        return 1
    except BackstayError as problem:
        sys.stderr.write(f"Error from server: {problem.why or problem.what}\n")
        return 1
    return 0


def api_server_flags(scene: Scene) -> dict[str, str]:
    """Return the etcd and encryption flags of the running API server. Raises `Refused` with kubectl's error message if
    the API server is not ready.
    """
    port, container = scene.settings.ports["api-server"], scene.running("kube-apiserver")
    status = scene.api_server_status() if container is not None else None
    if container is None or status is None:
        raise Refused(
            f"The connection to the server 127.0.0.1:{port} was refused - did you specify the right host or port?"
        )
    if status != 200:
        raise Refused("Error from server: etcdserver: request timed out")
    words = [word[2:].partition("=") for word in container.command if word.startswith("--")]
    return {name: value for name, _, value in words if name in _FLAGS}


def _get(arguments: list[str], flags: dict[str, str]) -> int:
    """Replace this process with `backstay kube get`, whose output matches kubectl's."""
    command = [sys.executable, "-P", "-m", "backstay", "kube", "get", "live", *arguments, "--show-secrets"]
    command += [f"--endpoints={flags['etcd-servers']}", f"--cacert={flags['etcd-cafile']}"]
    command += [f"--cert={flags['etcd-certfile']}", f"--key={flags['etcd-keyfile']}"]
    if path := flags.get("encryption-provider-config"):
        command.append(f"--encryption-config={path}")
    os.execv(sys.executable, command)


def _start_job(scene: Scene, arguments: list[str]) -> int:
    """Handle `create job NAME --from=cronjob/...` by asking the lab's scheduler to run the job and waiting for it to finish."""
    words = [argument for argument in arguments if not argument.startswith("-")]
    if not any(argument.startswith("--from") for argument in arguments) or len(words) < 3 or not scene.settings.beside:
        raise Refused(
            "error: the lab's kubectl can only create jobs from a CronJob: kubectl create job NAME --from=cronjob/..."
        )
    done = scene.place.behind / "jobs-done"
    done.unlink(missing_ok=True)
    (scene.place.behind / "job-request").write_text(words[2])
    sys.stdout.write(f"job.batch/{words[2]} created\n")
    sys.stdout.flush()
    if wait_for(done.exists, 90.0):
        sys.stdout.write(scene.path("cronjob/jobs.log").read_text().splitlines()[-1] + "\n")
    return 0


def _write(store: ObjectStore, verb: str, arguments: list[str]) -> Iterator[str]:
    options, words = _parsed(arguments)
    if verb == "create" and words[:1] in (["namespace"], ["ns"]) and len(words) == 2:
        documents = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": words[1]}}]
    elif verb == "create" and words[:2] == ["secret", "generic"] and len(words) == 3 and options["literals"]:
        pairs = (literal.partition("=") for literal in options["literals"])
        data = {key: base64.b64encode(value.encode()).decode() for key, _, value in pairs}
        documents = [
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": words[2]}, "type": "Opaque", "data": data}
        ]
    elif not options["files"]:
        raise Refused(
            f"error: the lab's kubectl requires a file: kubectl {quoted(verb)} -f FILE"  # house: allow-command
        )
    else:
        documents = list(_given(options))
    act = {"apply": store.apply, "create": store.create, "replace": store.replace}[verb]
    for document in documents:
        done = act(document, options["namespace"] or "default")
        resource, name, _ = store.address_of(document, options["namespace"] or "default")
        group = f".{resource.group}" if resource.group else ""
        yield f"{resource.singular or resource.kind.lower()}{group}/{name} {done}"


def _delete(store: ObjectStore, arguments: list[str]) -> Iterator[str]:
    options, words = _parsed(arguments)
    namespace = options["namespace"] or "default"
    targets = [store.address_of(manifest, namespace) for manifest in _given(options)]
    if words:
        kind, _, name = words[0].partition("/")
        resource = store.objects.find(kind)
        targets += [(resource, object_name, namespace) for object_name in ([name] if name else words[1:])]
    if not targets:
        raise Refused("error: resource(s) were provided, but no name was specified")
    for resource, name, where in targets:
        store.delete(resource, name, where)
        yield f'{resource.kind.lower()} "{name}" deleted'


def _parsed(arguments: list[str]) -> tuple[dict[str, Any], list[str]]:
    """Parse kubectl arguments into a dictionary of options and a list of positional arguments."""
    files, words, namespace, is_recursive = [], [], "", False
    literals = []
    waiting = iter(arguments)
    for argument in waiting:
        name, equals, value = argument.partition("=")
        if name in _WITH_VALUE and not equals:
            value = next(waiting, "")
        elif argument[:2] in ("-f", "-n") and len(argument) > 2 and not argument.startswith("--"):
            name, value = argument[:2], argument[2:].lstrip("=")
        if name in ("-f", "--filename"):
            files.append(value)
        elif name in ("-n", "--namespace"):
            namespace = value
        elif name == "--from-literal":
            literals.append(value)
        elif name in ("-R", "--recursive"):
            is_recursive = value != "false"
        elif not argument.startswith("-"):
            words.append(argument)
    return {"files": files, "namespace": namespace, "is_recursive": is_recursive, "literals": literals}, words


def _given(options: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the objects in the files given with `-f`, reading directories in name order. Raises `Refused` with
    kubectl's error message on failure.
    """
    for file in options["files"]:
        path = Path(file)
        if not file_status.is_dir(path):
            yield from _documents(file)
            continue
        inside = sorted(file_status.glob(path, "**/*") if options["is_recursive"] else path.iterdir())
        found = [child for child in inside if child.suffix in _ENDINGS and file_status.is_file(child)]
        if not found:
            raise Refused(f"error: error reading [{file}]: recognized file extensions are [{' '.join(_ENDINGS)}]")
        for manifest_file in found:
            yield from _documents(str(manifest_file))


def _documents(file: str) -> Iterator[dict[str, Any]]:
    """Yield the objects in a YAML or JSON file, expanding `List` kinds into their items."""
    try:
        text = sys.stdin.read() if file == "-" else Path(file).read_text("utf-8")
        for document in yaml.load_all(text, Loader=_Loader):
            if isinstance(document, dict):
                is_list = str(document.get("kind", "")).endswith("List") and isinstance(document.get("items"), list)
                yield from document["items"] if is_list else [document]
    except OSError as problem:
        raise Refused(f'error: the path "{file}" does not exist') from problem
    except yaml.YAMLError as problem:
        raise Refused(f"error: error parsing {file}: {problem}") from problem


if __name__ == "__main__":
    if directory := os.environ.get("BACKSTAY_LAB"):
        fence.enable(directory)
    sys.exit(main(sys.argv[1:]))
