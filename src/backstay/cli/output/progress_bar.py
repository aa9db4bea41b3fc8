"""The progress bar of a terminal, drawn by rich. `Reporting.watch` imports this module only when a bar is needed."""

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
    """A column that stays empty in a phase without bytes, because `0/? bytes` has no meaning."""

    def __init__(self, column: ProgressColumn) -> None:
        super().__init__()
        self._column = column

    def render(self, task: Task) -> RenderableType:
        """The column for `task`."""
        return self._column.render(task) if task.completed or task.total else ""


class BarProgress:
    """One bar for the current phase, with the rate and the time left. It leaves nothing on the screen."""

    def __init__(self, *, always: bool = False, console: Console | None = None) -> None:
        self._bars = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            *map(_OfBytes, (TaskProgressColumn(), DownloadColumn(), TransferSpeedColumn(), TimeRemainingColumn())),
            # Rich uses red for unfinished bars and speeds, which looks like an error.
            console=console or Console(stderr=True, force_terminal=always or None, theme=Theme(_STYLES)),
            redirect_stdout=False,  # other output must go to its own stream, perhaps a file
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
        """A phase counts as complete even if it has read less than it announced."""
        (task,) = self._bars.tasks
        full = task.completed if task.total is None else task.total
        self._bars.update(self._task, total=full, completed=full)
