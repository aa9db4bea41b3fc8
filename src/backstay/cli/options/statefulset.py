"""The option --statefulset, and those that belong to it."""

import functools
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from backstay import errors
lazy from backstay.remote.statefulset.connection import Target

OPTIONS = ("--kubeconfig", "--context", "--image")


def statefulset_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The command gets `statefulset`: a `Target`, or None."""

    @click.option(
        "--statefulset",
        metavar="NAMESPACE/NAME",
        help="Work on the etcd in this StatefulSet, through a Job for each of its volumes.",
    )
    @click.option(
        "--kubeconfig",
        type=click.Path(path_type=Path, dir_okay=False),
        help="With --statefulset: the kubeconfig. Default: the same as for kubectl.",
    )
    @click.option("--context", default="", metavar="NAME", help="With --statefulset: the context in the kubeconfig.")
    @click.option(
        "--image",
        default="",
        metavar="REF",
        help="With --statefulset: the image of backstay. Default: that of the CronJob which backs it up.",
    )
    @functools.wraps(command)
    def with_target(
        *arguments: Any, statefulset: str | None, kubeconfig: Path | None, context: str, image: str, **others: Any
    ) -> Any:
        if statefulset is None:
            if kubeconfig or context or image:
                raise errors.Usage("--kubeconfig, --context and --image can only be used with --statefulset")
            return command(*arguments, statefulset=None, **others)
        target = Target(reference=statefulset, kubeconfig=kubeconfig, context=context, image=image)
        return command(*arguments, statefulset=target, **others)

    return with_target
