"""The learner's current lab: its texts, its directory, the attempt, and an inspection of what runs."""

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
    """The learner's current lab. `interrupted` is the reason why it no longer runs although it was not paused."""

    lab: Lab
    place: LabDirectory
    attempt: Attempt
    interrupted: str = ""
    not_saved: str = ""
    """Why the last change could not be saved. A full disk must not stop anyone from calling the judge."""

    @property
    def settings(self) -> LabSettings:
        """The settings of the lab's last start."""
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
        """A new inspection of the lab."""
        return Scene(self.place, self.settings, host=self.settings.hosts[0])

    def keep(self) -> None:
        """Save the attempt. If that fails, the old state stays, and `not_saved` holds the reason."""
        try:
            write_attempt(self.place, self.attempt)
        except BackstayError as problem:
            self.not_saved = str(problem)
