"""What must hold at the end of `cronjob`: a run that saved a backup, and a job that fails if it cannot save one.

Each condition is a function. It returns "" if the condition holds, otherwise one sentence about the problem.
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
"""How long the job may run if etcd is dead. Without a limit, etcdctl would wait forever."""


def answer(scene: Scene, word: str) -> str:
    """A hint if the answer `word` is wrong; "" if it is right: 0, the number of runs that saved anything."""
    if word.lower() in ("0", "none", "no one", "zero"):
        return ""
    return "Count the backup files, not the runs that reported success: ls -l backup/"


@once
def why_not_saved(scene: Scene) -> str:
    """Why no run has saved a complete backup of today; "" if one has."""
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
    """Why the status file beside the backup is not JSON; "" if it is, or if there is none."""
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
    """If etcd is dead, the job fails and removes nothing."""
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
    """There was a good backup at every moment."""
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
