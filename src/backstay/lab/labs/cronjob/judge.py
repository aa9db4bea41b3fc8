"""Success conditions for the `cronjob` lab: the job has saved a backup, and it reports failure if it cannot save one.

Each condition is a function that returns an empty string if it is met, otherwise a short diagnosis.
"""

import json
import os
import shutil
import tempfile
import time
from pathlib import Path

from backstay.lab.cluster.scene import Scene
from backstay.lab.definition import Fact, once
from backstay.lab.labs.cronjob.job import LOG, run_job
from backstay.lab.labs.cronjob.schedule import NONE_LEFT
from backstay.lab.labs.cronjob.state import MARKER
from backstay.lab.store_files import problem_of, value_in
from backstay.runtime import file_status

_OLD_SECONDS = 40 * 86_400
_WAIT_SECONDS = 6.0
"""The timeout for the job when etcd is down. Without a timeout, etcdctl would wait indefinitely."""


def answer(scene: Scene, word: str) -> str:
    """Check the learner's answer against the number of job runs that saved a backup (0). Returns a hint if the answer
    is wrong, otherwise an empty string.
    """
    if word.lower() in ("0", "none", "no one", "zero"):
        return ""
    return "Count the backup files, not the runs that reported success: ls -l backup/"


@once
def why_not_saved(scene: Scene) -> str:
    """Check that the job has saved a complete backup of today's data, and that the backup's status file is valid if
    there is one. Returns a diagnosis, or an empty string if the check passes.
    """
    newest = sorted(file_status.glob(scene.path("backup"), "*.db"), key=lambda path: path.stat().st_mtime, reverse=True)
    for path in newest:
        if value_in(path, MARKER) is not None and not problem_of(path):
            return _status_file(path.with_name(f"{path.name}.json"))
    last = scene.path(LOG).read_text().splitlines()[-1] if file_status.exists(scene.path(LOG)) else ""
    script = "".join(path.read_text(errors="replace") for path in file_status.glob(scene.path("cronjob"), "*.sh"))
    if "Failed" in last:
        return f"the last run failed, which is better than failing silently: {last.partition('exit status')[2].strip()}"
    if "| tee" in script:
        return (
            "the job reports success without saving a backup, because a pipeline returns the exit status of its last "
            "command, which is tee"
        )
    return (
        "the job has not saved today's data yet; to run it now, use: kubectl create job try --from=cronjob/etcd-backup"
    )


def _status_file(path: Path) -> str:
    """Return a diagnosis if the backup's status file is not valid JSON. Returns an empty string if the file is valid or
    does not exist.
    """
    if not file_status.exists(path):
        return ""
    try:
        json.loads(path.read_text(errors="replace"))
    except ValueError:
        return (
            f"the backup is complete, but {path.name} contains help text: since etcd 3.6, etcdctl only prints help "
            "for this command. Use etcdutl to check the snapshot"
        )
    return ""


def fails_loudly(scene: Scene) -> str:
    """Check that the job fails without deleting any backups when etcd is down."""
    if why_not_saved(scene):
        return "the job must save a backup first"
    with tempfile.TemporaryDirectory(prefix="trial-", dir=scene.place.behind) as directory:
        trial = Path(directory)
        for path in scene.path("backup").iterdir():
            if file_status.is_file(path):
                shutil.copy2(path, trial)
        old = trial / "etcd-backup-20200101-000000.db"
        shutil.copy(next(iter(file_status.glob(trial, "*.db"))), old)
        os.utime(old, (time.time() - _OLD_SECONDS,) * 2)
        before = {path.name for path in file_status.glob(trial, "*.db")}
        run = run_job(scene, port=scene.settings.ports["dead"], backup=trial, seconds=_WAIT_SECONDS)
        gone = before - {path.name for path in file_status.glob(trial, "*.db")}
    if gone:
        return "the job deleted old backups while etcd was down; clean up only after a successful backup"
    return (
        ""
        if run.status
        else "the job still reported success while etcd was down, so the next failure would also go unnoticed"
    )


def one_was_left(scene: Scene) -> str:
    """Check that a valid backup existed at all times during the lab."""
    if not file_status.exists(mark := scene.place.behind / NONE_LEFT):
        return ""
    return (
        f"at {mark.read_text()}, there was no valid backup because the job deleted the old backups before saving a "
        "new one. Run `lab reset`, and this time stop the job before you fix it"
    )


FACTS = (
    Fact("the job has saved a complete backup of today's data", why_not_saved),
    Fact("when etcd is down, the job fails and does not delete any backups", fails_loudly),
    Fact("a valid backup existed at all times", one_was_left, is_kept=True, still_safe="the old backups still exist"),
)
