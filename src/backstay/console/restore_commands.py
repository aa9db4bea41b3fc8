"""Makes the commands that write older objects and keys back into the running cluster. The console itself writes nothing."""

from collections.abc import Sequence

from backstay.console.request_context import Moment, Visit
from backstay.console.responses import Words
from backstay.console.templates import command_text
from backstay.kube.objects.inventory import beginning
from backstay.kube.values import Identity
from backstay.sources import key_text

_NAMED = 5
"""If more keys than this are restored, the command names their common prefix."""


def object_back(visit: Visit, identity: Identity, moment: Moment, *, overwrites: bool = False) -> str:
    """The command for one Kubernetes object. With `overwrites`, it also replaces the object if that still exists."""
    name = f"{identity.group_resource}/{identity.name}"
    where = ("-n", identity.namespace) if identity.namespace else ()
    replacing = ("--overwrite", name) if overwrites else ()
    return _kube_restore(visit, moment, *where, *replacing, given=(name,))


def objects_back(visit: Visit, namespace: str, moment: Moment) -> str:
    """The command for all missing objects of a namespace; of the whole cluster if `namespace` is empty."""
    return _kube_restore(visit, moment, *(("-n", namespace) if namespace else ()))


def named_back(visit: Visit, selection: Sequence[str], moment: Moment) -> str:
    """The command for the objects that the arguments in `selection` name."""
    return _kube_restore(visit, moment, *selection)


def _kube_restore(visit: Visit, moment: Moment, *options: str, given: Sequence[str] = ()) -> str:
    """People paste the command into another terminal, so it names the kubeconfig of the console's own."""
    kubeconfig = ("--kubeconfig", visit.site.kubeconfig) if visit.site.kubeconfig else ()
    return command_text(visit.command("kube", "restore", "SOURCE", *options, *kubeconfig, given=given, moment=moment))


def keys_back(visit: Visit, keys: Sequence[bytes], moment: Moment, *, overwrites: bool = False) -> str:
    """The command for keys that are not Kubernetes objects. With `overwrites`, it also replaces the values of existing keys."""
    names = [key_text(key) for key in keys]
    if len(names) > _NAMED:
        return command_text(visit.command("restore-keys", "SOURCE", *_prefixes(keys), moment=moment))
    replacing = [f"--overwrite={name}" for name in names] if overwrites else []
    return command_text(visit.command("restore-keys", "SOURCE", *replacing, given=names, moment=moment))


def _prefixes(keys: Sequence[bytes]) -> Words:
    """The options for the directory of all `keys`. If they are in several directories, the first part of each key."""
    directories = {key[: key.rfind(b"/") + 1] for key in keys}
    if len(directories) == 1 and len(*directories) > 1:
        return (f"--prefix={key_text(*directories)}",)
    found = sorted({beginning(key) for key in keys})
    return tuple(f"--prefix={prefix}" for prefix in found)
