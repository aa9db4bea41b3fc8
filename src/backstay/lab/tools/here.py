"""Lets the simulated tools in this package locate their lab from the shell's environment variables."""

import os
from pathlib import Path

from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.settings import read_settings
from backstay.lab.isolation import process_marks
from backstay.lab.state.directories import LabDirectory


def scene() -> Scene:
    """Return a `Scene` for the lab in which this process is running, or exit with an error if it is not running in a lab."""
    behind = os.environ.get(process_marks.INSIDE, "")
    lab_dir = LabDirectory(Path(behind).parent)
    settings = read_settings(lab_dir) if behind else None
    if settings is None:
        raise SystemExit("this simulated tool only works inside a lab shell; run: backstay lab start")
    return Scene(lab_dir, settings, host=settings.hosts[0])
