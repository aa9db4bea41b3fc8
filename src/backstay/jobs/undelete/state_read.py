"""Builds a stable reference to the restore point that a command has read. The reference remains valid after later
backups and deletions.

A repeated command needs this reference to read the same data. Without `--at`, it would search for a restore point
again, and `latest` or `yesterday` may resolve differently by then. For example, a user who had just deleted an object
on backstay's advice would get that same object back.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from backstay import errors
from backstay.errors.suggest import Command, Sentence, advice, fragment, options
from backstay.jobs.undelete.caller import Caller
from backstay.resolve.folders import needs_choice
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.point_in_time import file_of_opened, name_of_opened
from backstay.resolve.sources import find_repository
lazy from backstay.kube.objects import Objects


class StateRead:
    """A stable reference to the restore point that was read from `source`, so that later commands can read the same
    data.

    `objects` is the content of the restore point, and `at` is the `--at` value that was selected. `kube` contains the
    options as the user entered them.
    """

    def __init__(self, caller: Caller, source: str, objects: Objects, kube: KubeSettings, at: str) -> None:
        self._caller = caller
        self._source, self._revision = source, kube.revision
        self._at, self._typed_at = at, kube.sources.at
        self._has_other_source = at != kube.sources.at
        self._needs_etcd = source == "live"
        if (repository := find_repository(source, kube.sources.access)) is not None:
            location, point, _ = repository
            self._at, self._revision = name_of_opened(objects) or at, 0
            self._has_other_source, self._needs_etcd = bool(point), not name_of_opened(objects)
            self._typed_at = point or self._typed_at
            if point:
                self._source = location if point == source else source.removesuffix(f"@{point}")
        elif needs_choice(source):
            self._source, self._at, self._typed_at = str(file_of_opened(objects)), "", source
            self._has_other_source = True

    @property
    def restore(self) -> Command:
        """The `kube restore` command for this restore point, without an object selection."""
        return self.restore_at(self._at)

    def restore_at(self, at: str) -> Command:
        """Return the `kube restore` command for the restore point `at` in the same source, or for this restore point if
        `at` is empty.
        """
        line = self._caller.restore_command(self._source, at or self._at, needs_etcd=self._needs_etcd)
        return fragment("{}{}", line, options("--revision", filter(None, [self._revision])))

    @property
    def reminder(self) -> str:
        """A hint on how to change the command to read the same restore point again, or "" if no change is needed."""
        if self._at == self._typed_at:
            return ""
        if self._has_other_source:
            words = fragment("{}{}", self._source, options("--at", [self._at] if self._at else []))
            return advice("to read the same restore point again, rerun the command with `{}` as the source", words)
        return advice(
            "to read the same restore point again, rerun the command with `{}`", fragment("--at {}", self._at)
        )

    @contextmanager
    def named_in_advice(self) -> Iterator[None]:
        """Append `reminder` to the `next_step` of errors raised in the `with` block, unless that advice is a complete
        command that already specifies the restore point.
        """
        try:
            yield
        except errors.BackstayError as problem:
            if self.reminder and not _is_whole_command(problem.next_step):
                problem.next_step = advice("{}\n{}", problem.next_step, self.reminder)
            raise


def _is_whole_command(next_step: str) -> bool:
    """Check whether the suggested next step is a complete command with `--replace`. Such a command already specifies
    the restore point.
    """
    pieces = next_step.pieces if isinstance(next_step, Sentence) else ()
    return "\n" not in next_step and any(
        isinstance(piece, Command) and "--replace" in piece.option_names for piece in pieces
    )
