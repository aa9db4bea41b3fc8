"""Schedules the lab's CronJob. It runs as a background process alongside the pods:
`python -m backstay.lab.labs.cronjob.schedule DIRECTORY`.

The job first runs five minutes after the lab starts, and then once a minute. `kubectl create job` triggers a run
immediately. The scheduler also records the time at which a run left no valid backup.
"""

import sys
import time
from pathlib import Path

from backstay.lab.cluster.scene import Scene
from backstay.lab.cluster.settings import read_settings
from backstay.lab.labs.cronjob.job import REQUEST, note, run_job
from backstay.lab.state.attempt import now, read_attempt
from backstay.lab.state.directories import LabDirectory
from backstay.lab.store_files import problem_of
from backstay.runtime import file_status

FIRST_SECONDS, EVERY_SECONDS = 300.0, 60.0
NONE_LEFT = "none-left"


def main(directory: str) -> int:
    """Run the CronJob on schedule and on request until the lab stops."""
    lab_dir = LabDirectory(Path(directory))
    settings = read_settings(lab_dir)
    assert settings is not None
    scene = Scene(lab_dir, settings)
    last = 0.0
    while True:
        time.sleep(0.2)
        attempt = read_attempt(lab_dir)
        request = lab_dir.behind / REQUEST
        if file_status.exists(request):
            name = request.read_text().strip() or "manual"
            request.unlink()
        elif attempt is None or attempt.seconds(now()) < FIRST_SECONDS or time.monotonic() - last < EVERY_SECONDS:
            continue
        else:
            name, last = f"etcd-backup-{int(now()) // 60}", time.monotonic()
        note(scene, name, run_job(scene))
        (lab_dir.behind / "jobs-done").write_text(name)
        if not any(not problem_of(path) for path in file_status.glob(scene.path("backup"), "*.db")):
            (lab_dir.behind / NONE_LEFT).write_text(time.strftime("%H:%M"))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
