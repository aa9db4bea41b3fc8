"""The state that a command has read, in words that still mean it after later backups and deletions.

Without --at, a repeated command searches anew, and `latest` or `yesterday` move on. A person who has just followed our advice to
delete an object would get that very object back.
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
    """The state `objects` of `source`. `kube` has the options as the user has typed them, and `at` is the chosen state."""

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
        """`kube restore` of this state, without a selection."""
        return self.restore_at(self._at)

    def restore_at(self, at: str) -> Command:
        """`kube restore` of another state of the same source; of this state if `at` is empty."""
        line = self._caller.restore_command(self._source, at or self._at, needs_etcd=self._needs_etcd)
        return fragment("{}{}", line, options("--revision", filter(None, [self._revision])))

    @property
    def reminder(self) -> str:
        """What a person must change in the command to read this state again; empty if nothing."""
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
        """Add the reminder to the next step of each error of this block."""
        try:
            yield
        except errors.BackstayError as problem:
            if self.reminder and not _is_whole_command(problem.next_step):
                problem.next_step = advice("{}\n{}", problem.next_step, self.reminder)
            raise


def _is_whole_command(next_step: str) -> bool:
    """Whether the only advice is a whole command with --replace, which names the state itself."""
    pieces = next_step.pieces if isinstance(next_step, Sentence) else ()
    return "\n" not in next_step and any(
        isinstance(piece, Command) and "--replace" in piece.option_names for piece in pieces
    )
