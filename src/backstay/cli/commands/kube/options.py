"""Options shared by the `kube` commands for opening the Kubernetes objects in a SOURCE.

    @kube_options                                          passes `kube: KubeSettings`
    with kube.open(source, reporting) as objects:          opens one source as `Objects`
    with kube.open(other, reporting, at="...") as second:  `at` overrides --at
    with kube.both(first, second, reporting) as (a, b):    opens two sources

SOURCE can be a snapshot file, a data directory, `live` or a repository (optionally `REPO@BACKUP`). --at selects a
backup if SOURCE is a set of backups, or else a revision.
"""

from pathlib import Path

lazy import click

from backstay.cli.grammar import Option
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.sources import source_options
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.sources import Sources

KUBERNETES = "Kubernetes"


def kube_options(function: CommandBody) -> CommandBody:
    """Add the options for reading Kubernetes objects to a command, which receives them as its `kube` argument."""

    file = click.Path(path_type=Path, dir_okay=False)
    parameters = [
        Option(["--revision", "--rev"], type=click.IntRange(min=0), default=0, section=KUBERNETES,
               help="Read the objects as of this etcd revision; 0 means the latest."),
        Option(["--encryption-config"], type=file, metavar="FILE", section=KUBERNETES, multiple=True,
               help="Decrypt values with this file: the API server's --encryption-provider-config, or the key file "
               "used by `backstay serve`; may be repeated."),
        Option(["--kms-keys"], type=file, metavar="FILE", section=KUBERNETES,
               help="A YAML file of keys for decrypting values without the KMS plugin. For the format, see "
               "docs/reference/kubernetes-sources.md."),
        Option(["--kms-socket"], default="", metavar="SOCKET", section=KUBERNETES,
               help="The KMS plugin socket, if it differs from the socket in --encryption-config."),
        Option(["--kubernetes-version"], default="", metavar="1.34", section=KUBERNETES,
               help="Show objects as this version of Kubernetes would return them. Default: detected from the data."),
        Option(["--prefix"], multiple=True, metavar="/registry", section=KUBERNETES,
               help="The API server's --etcd-prefix. Common prefixes are detected automatically."),
    ]  # fmt: skip
    return source_options(attach(function, parameters, Family("kube", _kube)))


def _kube(
    *,
    sources: Sources,
    revision: int,
    encryption_config: tuple[Path, ...],
    kms_keys: Path | None,
    kms_socket: str,
    kubernetes_version: str,
    prefix: tuple[str, ...],
) -> KubeSettings:
    return KubeSettings(sources, revision, encryption_config, kms_keys, kms_socket, kubernetes_version, prefix)
