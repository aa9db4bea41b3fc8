"""The terminal progress bar, rendered with rich. `Reporting.watch` imports this module only when a bar is needed."""

from rich.console import Console, RenderableType
from rich.progress import (
    BarColumn,
    DownloadColumn,
    Progress,
    ProgressColumn,
    Task,
    TaskProgressColumn,
    TextColumn,
    TimeRemainingColumn,
    TransferSpeedColumn,
)
from rich.theme import Theme

_STYLES = {"bar.complete": "cyan", "bar.finished": "green", "bar.pulse": "cyan", "progress.data.speed": "default"}


class _OfBytes(ProgressColumn):
    """A progress column that is left blank in phases that do not count bytes, instead of showing `0/? bytes`."""

    def __init__(self, column: ProgressColumn) -> None:
        super().__init__()
        self._column = column

    def render(self, task: Task) -> RenderableType:
        """Render the progress bar column that this one wraps, or nothing if `task` has no byte counts."""
        return self._column.render(task) if task.completed or task.total else ""


class BarProgress:
    """A progress bar for the current phase, with the transfer rate and remaining time. It is erased when finished."""

    def __init__(self, *, always: bool = False, console: Console | None = None) -> None:
        self._bars = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            *map(_OfBytes, (TaskProgressColumn(), DownloadColumn(), TransferSpeedColumn(), TimeRemainingColumn())),
            # Override rich's default red for unfinished bars and speeds, which looks like an error.
            console=console or Console(stderr=True, force_terminal=always or None, theme=Theme(_STYLES)),
            redirect_stdout=False,  # Leave stdout alone because it may be redirected to a file.
            transient=True,
        )
        self._task = self._bars.add_task("", visible=False)
        self._open = False

    def begin(self, phase: str, total_bytes: int | None) -> None:
        if not self._open:
            self._bars.start()
            self._open = True
        self._bars.remove_task(self._task)
        self._task = self._bars.add_task(phase, total=total_bytes)

    def advance(self, done_bytes: int) -> None:
        self._bars.advance(self._task, done_bytes)

    def finish(self) -> None:
        if self._open:
            self._end_phase()
            self._bars.stop()
            self._open = False

    def _end_phase(self) -> None:
        """Mark the phase as complete even if it processed fewer bytes than expected."""
        (task,) = self._bars.tasks
        full = task.completed if task.total is None else task.total
        self._bars.update(self._task, total=full, completed=full)
