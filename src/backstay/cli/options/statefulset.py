"""The --statefulset option and its related options."""

import functools
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from backstay import errors
lazy from backstay.remote.statefulset.connection import Target

OPTIONS = ("--kubeconfig", "--context", "--image")


def statefulset_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add --statefulset and its related options to a command, which receives a `Target` or None as its `statefulset` argument."""

    @click.option(
        "--statefulset",
        metavar="NAMESPACE/NAME",
        help="Operate on the etcd cluster in this StatefulSet by running a Job for each of its volumes.",
    )
    @click.option(
        "--kubeconfig",
        type=click.Path(path_type=Path, dir_okay=False),
        help="The kubeconfig file to use with --statefulset. Default: the same as kubectl.",
    )
    @click.option("--context", default="", metavar="NAME", help="The kubeconfig context to use with --statefulset.")
    @click.option(
        "--image",
        default="",
        metavar="REF",
        help="The backstay image to use with --statefulset. Default: the image of the StatefulSet's backup CronJob.",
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
