"""Sets up a cluster whose backup job has reported success for five weeks without saving a backup. The job's next run
will delete the old backups.
"""

import os
import shutil
import time

from backstay.lab.cluster import control_plane
from backstay.lab.cluster.control_plane import config_map
from backstay.lab.cluster.scene import Scene
from backstay.lab.labs.cronjob.job import LOG, MANIFEST

MARKER = "/registry/configmaps/default/last-audit"
_DAY = 86_400
_OLD_DAYS = (36, 35, 34)
_SCRIPT = """\
#!/bin/sh
set -e
BACKUP_DIR="/backup"
RETENTION_DAYS=30
BACKUP_FILE="${BACKUP_DIR}/etcd-backup-$(date +%Y%m%d-%H%M%S).db"

mkdir -p ${BACKUP_DIR}
echo "Saving ${BACKUP_FILE}"
etcdctl snapshot save ${BACKUP_FILE} \\
  --endpoints=https://127.0.0.1:PORT \\
  --cacert=/etc/kubernetes/pki/etcd/ca.crt \\
  --cert=/etc/kubernetes/pki/etcd/server.crt \\
  --key=/etc/kubernetes/pki/etcd/server.key 2>&1 | tee -a ${BACKUP_DIR}/backup.log

echo "Checking it"
etcdctl snapshot status ${BACKUP_FILE} --write-out=json | tee ${BACKUP_FILE}.json

echo "Removing what is older than ${RETENTION_DAYS} days"
find ${BACKUP_DIR} -name "etcd-backup-*.db" -mtime +${RETENTION_DAYS} -delete

echo "Backup completed successfully"
"""
_MANIFEST = """\
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-backup
  namespace: kube-system
spec:
  schedule: "0 */6 * * *"
  jobTemplate:
    spec:
      template:
        spec:
          hostNetwork: true
          restartPolicy: OnFailure
          containers:
          - name: etcd-backup
            image: registry.k8s.io/etcd
            command: ["/bin/sh", "/scripts/backup.sh"]
            volumeMounts:
            - {name: backup, mountPath: /backup}
          volumes:
          - {name: backup, hostPath: {path: /backup}}
"""


def build(scene: Scene) -> None:
    """Create the control-plane host, its old backups, the CronJob and the logs of past job runs."""
    control_plane.set_up(scene, "before")
    first = control_plane.take_snapshot(scene, scene.path("backup/first.db"))
    for days in _OLD_DAYS:
        at = time.time() - days * _DAY
        path = scene.path(time.strftime("backup/etcd-backup-%Y%m%d-000000.db", time.localtime(at)))
        shutil.copy(first, path)
        os.utime(path, (at, at))
    first.unlink()
    with scene.client() as client:
        client.kv.put(*config_map("default", "last-audit", {"by": "the auditor", "result": "no backup of last night"}))
    scene.path("cronjob").mkdir()
    scene.path("cronjob/backup.sh").write_text(_SCRIPT.replace("PORT", str(scene.settings.ports["client"])))
    scene.path(MANIFEST).write_text(_MANIFEST)
    _write_history(scene)


def _write_history(scene: Scene) -> None:
    """Write logs for five weeks of job runs that reported success without saving a backup."""
    lines, now = [], time.time()
    for hours in range(33 * 24, 0, -6):
        at = time.localtime(now - hours * 3600)
        name = f"etcd-backup-{int(now - hours * 3600) // 60}"
        lines.append(f"{time.strftime('%Y-%m-%d %H:%M', at)}  {name:<24} Complete  1/1  Backup completed successfully")
    scene.path(LOG).write_text("\n".join(lines) + "\n")
    for hours in (12, 6):
        at = time.localtime(now - hours * 3600)
        name = time.strftime("etcd-backup-%Y%m%d-%H%M%S.db", at)
        scene.path(f"backup/{name}.json").write_text(
            "NAME:\n\tsnapshot - Manages etcd node snapshots\n\nUSAGE:\n\tetcdctl snapshot <subcommand> [flags]\n"
        )
        with scene.path("backup/backup.log").open("a") as log:
            log.write("Error: open /etc/kubernetes/pki/etcd/server.crt: no such file or directory\n")
