"""The options of a `kube restore` command, in a form that is independent of the restore point."""

import re
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import NO_COMMAND, Command, arguments, fragment, options
from backstay.kube.history.losses import Scope
from backstay.kube.printers.label_selectors import LabelSelector, read_label_selector
from backstay.kube.resource_arguments import parts_of, requests_of
from backstay.resolve.kube_settings import KubeSettings

_NAMESPACE = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")


@dataclass(frozen=True, kw_only=True)
class RestoreRequest:
    """The arguments and options of `kube restore`. Raises `Usage` if they conflict."""

    source: str
    words: tuple[str, ...]
    namespace: str | None
    selector: str
    missing_in: str | None
    exclude: tuple[str, ...]
    patch_files: tuple[Path, ...]
    overwrite: tuple[str, ...]
    replace: tuple[str, ...]
    prune: bool
    to_namespace: str | None
    kubeconfig: Path | None
    context: str
    wait: str | None
    into_other_cluster: bool
    with_volumes: bool
    kube: KubeSettings

    def __post_init__(self) -> None:
        _ = self.labels
        for word in (part for argument in self.replace for part in parts_of(argument) or [argument]):
            if not word.partition("/")[2]:
                raise errors.Usage(
                    f"{word!r} is not in TYPE/NAME format",
                    where="--replace",
                    next_step="specify each object that backstay is allowed to delete; to see the full command, "
                    "rerun with --dry-run instead of --replace",
                )
        is_copy = self.to_namespace is not None
        if self.prune and (self.into_other_cluster or is_copy or self.missing_in is not None):
            raise errors.Usage("--prune cannot be combined with --into-other-cluster, --to-namespace or --missing-in")
        if self.to_namespace is not None:
            self._check_copy(self.to_namespace)
        if self.with_volumes and (not self.into_other_cluster or is_copy):
            raise errors.Usage(
                "--with-volumes requires --into-other-cluster and cannot be combined with --to-namespace"
            )

    def _check_copy(self, name: str) -> None:
        if self.missing_in is not None:
            raise errors.Usage("--to-namespace cannot be combined with --missing-in")
        if not self.namespace or self.namespace == name:
            raise errors.Usage("--to-namespace requires a different source namespace, specified with -n")
        if not _NAMESPACE.fullmatch(name):
            raise errors.Usage(
                f"{name!r} is not a valid namespace name",
                where="--to-namespace",
                next_step="use at most 63 lowercase letters, digits and hyphens",
            )

    @cached_property
    def labels(self) -> LabelSelector | None:
        try:
            return read_label_selector(self.selector) if self.selector else None
        except errors.FormatError as problem:
            raise errors.Usage(problem.what, where="--selector", why=problem.why) from problem

    @property
    def scope(self) -> Scope:
        """The objects that determine the restore point. The search looks for the most recent incident that affected them."""
        if self.to_namespace is not None:
            return Scope(namespace=self.namespace)
        return Scope(
            requests=requests_of(self.words),
            namespace=self.namespace,
            labels=self.labels,
            overwritten=requests_of(self.overwrite),
            prunes=self.prune,
            excluded=requests_of(self.exclude),
        )

    @property
    def selection(self) -> Command:
        """The command-line arguments that make another restore select, patch and replace the same objects."""
        return fragment(
            "{}{}{}{}{}{}{}{}{}{}",
            fragment(" {}", arguments(self.words)) if self.words else NO_COMMAND,
            _option("-n", self.namespace),
            _option("--to-namespace", self.to_namespace),
            _option("--selector", self.selector),
            _option("--missing-in", self.missing_in),
            options("--exclude", self.exclude),
            options("--patch", self.patch_files),
            options("--overwrite", self.overwrite),
            options("--replace", self.replace),
            Command(" --prune" * self.prune),
        )

    def cluster_options(self, context_option: str = "--context") -> Command:
        """Return the options that another command needs to connect to the same cluster."""
        return fragment("{}{}", _option("--kubeconfig", self.kubeconfig), _option(context_option, self.context))

    @property
    def target_options(self) -> Command:
        """The options that make another restore write to the same cluster."""
        flags = " --into-other-cluster" * self.into_other_cluster + " --with-volumes" * self.with_volumes
        return fragment("{}{}", self.cluster_options(), Command(flags))

    @property
    def copy_options(self) -> Command:
        """The `-n` and `--to-namespace` options that make a follow-up restore write to the same target namespace as this one."""
        if self.namespace and self.to_namespace:
            return fragment(" -n {} --to-namespace {}", self.namespace, self.to_namespace)
        return NO_COMMAND


def _option(name: str, value: str | Path | None) -> Command:
    return options(name, [value] if value else [])
