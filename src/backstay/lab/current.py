"""Tracks the lab that the learner is working on: its definition, directory, progress and running cluster."""

from dataclasses import dataclass

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, suggest
from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.settings import LabSettings, read_settings
from backstay.lab.definition import Lab
from backstay.lab.state.attempt import Attempt, write_attempt
from backstay.lab.state.directories import LabDirectory


@dataclass(slots=True)
class Current:
    """The learner's current lab. If the lab stopped without being paused, `interrupted` contains the reason."""

    lab: Lab
    place: LabDirectory
    attempt: Attempt
    interrupted: str = ""
    not_saved: str = ""
    """The reason why the learner's progress could not be saved. The error is stored instead of raised so that a full
    disk does not prevent grading.
    """

    @property
    def settings(self) -> LabSettings:
        """The settings from the lab's most recent start."""
        found = read_settings(self.place)
        if found is None:
            raise errors.LabFailed(
                f"the files for the lab {self.lab.name} are incomplete",
                where=str(self.place.behind),
                next_step=f"run `{suggest(OWN, 'backstay lab reset {}', self.lab.name)}` to recreate the lab; your "
                "files in notes/ are kept",
            )
        return found

    def scene(self) -> Scene:
        """Return a new `Scene` for inspecting the running lab."""
        return Scene(self.place, self.settings, host=self.settings.hosts[0])

    def keep(self) -> None:
        """Save the learner's progress atomically. On failure, the error is stored in `not_saved`."""
        try:
            write_attempt(self.place, self.attempt)
        except BackstayError as problem:
            self.not_saved = str(problem)
