"""Finds the lab of a program in its shell, from the environment, for the programs beside this module."""

import os
from pathlib import Path

from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.settings import read_settings
from backstay.lab.isolation import process_marks
from backstay.lab.state.directories import LabDirectory


def scene() -> Scene:
    """The lab around this process. Exits the program if there is none."""
    behind = os.environ.get(process_marks.INSIDE, "")
    lab_dir = LabDirectory(Path(behind).parent)
    settings = read_settings(lab_dir) if behind else None
    if settings is None:
        raise SystemExit("this simulated tool only works inside a lab shell; run: backstay lab start")
    return Scene(lab_dir, settings, host=settings.hosts[0])
