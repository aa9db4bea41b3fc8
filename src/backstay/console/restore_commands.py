"""Builds the commands that restore earlier objects and keys to the running cluster. The console only displays these
commands and does not write to the cluster.
"""

from collections.abc import Sequence

from backstay.console.request_context import Moment, Visit
from backstay.console.responses import Words
from backstay.console.templates import command_text
from backstay.kube.objects.inventory import beginning
from backstay.kube.values import Identity
from backstay.sources import key_text

_NAMED = 5
"""The maximum number of keys listed in a restore command. Larger sets are selected by prefix."""


def object_back(visit: Visit, identity: Identity, moment: Moment, *, overwrites: bool = False) -> str:
    """Return the command that restores one Kubernetes object. If `overwrites` is true, the command also replaces an
    existing object.
    """
    name = f"{identity.group_resource}/{identity.name}"
    where = ("-n", identity.namespace) if identity.namespace else ()
    replacing = ("--overwrite", name) if overwrites else ()
    return _kube_restore(visit, moment, *where, *replacing, given=(name,))


def objects_back(visit: Visit, namespace: str, moment: Moment) -> str:
    """Return the command that restores missing objects in `namespace`, or in the whole cluster if `namespace` is empty."""
    return _kube_restore(visit, moment, *(("-n", namespace) if namespace else ()))


def named_back(visit: Visit, selection: Sequence[str], moment: Moment) -> str:
    """Return the command that restores the objects specified by the arguments in `selection`."""
    return _kube_restore(visit, moment, *selection)


def _kube_restore(visit: Visit, moment: Moment, *options: str, given: Sequence[str] = ()) -> str:
    """Build a `kube restore` command. It includes the console's kubeconfig path, because users paste the command into
    another terminal.
    """
    kubeconfig = ("--kubeconfig", visit.site.kubeconfig) if visit.site.kubeconfig else ()
    return command_text(visit.command("kube", "restore", "SOURCE", *options, *kubeconfig, given=given, moment=moment))


def keys_back(visit: Visit, keys: Sequence[bytes], moment: Moment, *, overwrites: bool = False) -> str:
    """Return the command that restores keys that are not Kubernetes objects. If `overwrites` is true, the command also
    replaces existing values.

    If there are more than `_NAMED` keys, the command selects them by prefix instead of listing them, and `overwrites`
    is ignored.
    """
    names = [key_text(key) for key in keys]
    if len(names) > _NAMED:
        return command_text(visit.command("restore-keys", "SOURCE", *_prefixes(keys), moment=moment))
    replacing = [f"--overwrite={name}" for name in names] if overwrites else []
    return command_text(visit.command("restore-keys", "SOURCE", *replacing, given=names, moment=moment))


def _prefixes(keys: Sequence[bytes]) -> Words:
    """Return `--prefix` options that together match all of `keys`. If the keys are all in one directory, that directory
    is the prefix. Otherwise, the first path segment of each key is used.
    """
    directories = {key[: key.rfind(b"/") + 1] for key in keys}
    if len(directories) == 1 and len(*directories) > 1:
        return (f"--prefix={key_text(*directories)}",)
    found = sorted({beginning(key) for key in keys})
    return tuple(f"--prefix={prefix}" for prefix in found)
