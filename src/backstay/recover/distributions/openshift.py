"""Recovery for OpenShift, which runs `cluster-restore.sh DIR` on one host after etcd has been stopped on all hosts.

    DIR/snapshot_ID.db
    DIR/static_kuberesources_ID.tar.gz    static-pod-resources/PROGRAM-pod-REVISION/ for the four static pods

The script uses the last file of each kind in DIR, and opens the archive only after it has moved etcd's data. DIR is
therefore always a new directory that contains exactly these two files, both verified. The script bumps the revision
itself.
"""

import contextlib
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from backstay import errors
from backstay.backups.companions.places import STATIC_POD_RESOURCES
from backstay.durable import Disk, durable_directory
from backstay.errors.suggest import READ_ONLY, ROUTINE, suggest
from backstay.recover.distributions.procedure import (
    STATE,
    Node,
    Reset,
    RestoreProcedure,
    Step,
    copy_file,
    move_aside_command,
)
from backstay.recover.distributions.tar_gz import names_in, new_archive
from backstay.repository.points.companions import CompanionFile
from backstay.runtime import file_status
from backstay.snapshot.opened.folder import snapshot_of

STOP = suggest(ROUTINE, "sudo -E /usr/local/bin/disable-etcd.sh")

_PARENT, _RESOURCES = posixpath.split(STATIC_POD_RESOURCES)
_SNAPSHOT = re.compile(r"snapshot(.*)\.db(\.\w+)*")
_OLD_DATA = "/var/lib/etcd-backup/member"
"""The directory to which `cluster-restore.sh` moves etcd's data. The script first deletes any data that an earlier run
left there.
"""
_OVERRIDE = '{"spec":{"unsupportedConfigOverrides":%s}}'
_PATCH = "oc patch etcd/cluster --type=merge -p {}"


def plan(reset: Reset) -> RestoreProcedure:
    """Plan the restore directory, using the static pod resources that match the restored data, or this host's as a
    fallback. Raises `CompanionsMissing` if none are available.

    The resources must match because they contain the API server's encryption keys, which OpenShift rotates every week.
    """
    name = f"reset-{reset.id}"
    target = reset.files.path(f"{STATE}/{name}") if reset.is_on_node else Path.cwd() / name
    notes = ["the backup must come from the same z-stream release as the cluster, such as 4.19.2"]
    if not reset.is_on_node:
        notes.append(
            f"first copy the directory to {reset.nodes[0].name}, and use its path on that host in the commands"
        )
    companions = _resources(reset.companions_of_host()) if reset.has_own_log else {}
    if companions:
        notes.append(
            "the data being restored is newer than the backup, so the static pod resources in the archive were taken "
            "from this host instead of the backup"
        )
    companions = companions or _resources(reset.companions)
    own_archive = None if companions else _archive_beside(reset.source)
    if not companions and own_archive is None:
        companions = _resources(reset.companions_of_host())
        if not companions:
            raise reset.lacks(
                "the static pod resources", "a snapshot in the same directory as its static_kuberesources_*.tar.gz"
            )
        notes.append(
            "the backup does not contain static pod resources, so the archive uses the current ones from this host"
        )

    def write(snapshot: Path, disk: Disk) -> None:
        with durable_directory(disk, target) as folder:
            copy_file(snapshot, folder / f"snapshot_{reset.id}.db", disk)
            resources = folder / f"static_kuberesources_{reset.id}.tar.gz"
            if own_archive is not None:
                copy_file(own_archive, resources, disk)
                return
            with new_archive(disk, resources, directory_mode=0o755, skipped=1) as archive:
                for inside, file in companions.items():
                    archive.add_companion(inside, file)

    return RestoreProcedure(target=target, write=write, steps=list(_steps(reset.nodes, target)), notes=notes)


def _steps(nodes: Sequence[Node], folder: Path) -> Iterator[Step]:
    first = nodes[0].name
    for name, address in nodes:
        why = "open a session to every control-plane host now and keep it open"
        yield Step(where=name, command=suggest(READ_ONLY, "ssh core@{}", address), what=why)
    for name, _ in nodes:
        yield Step(where=name, command=STOP, what="stops etcd on that host")
    template = "sudo test ! -e {} || {} && sudo -E /usr/local/bin/cluster-restore.sh {}"
    yield Step(
        where=first,
        command=suggest(ROUTINE, template, _OLD_DATA, move_aside_command(_OLD_DATA), folder),
        what="moves aside any data left by an earlier restore, then restores the backup. If the cluster has lost "
        "quorum but a host still has intact data, do not run this command. Instead, run quorum-restore.sh on the "
        "host with the highest Raft index",
    )
    yield Step(
        where=first,
        command=suggest(ROUTINE, _PATCH, _OVERRIDE % '{"useUnsupportedUnsafeNonHANonProductionUnstableEtcd":true}'),
        what="run this command once the API server responds. On a two-node cluster with fencing, skip both this "
        "command and the final command",
    )
    yield Step(
        where=first,
        command=suggest(READ_ONLY, "oc adm wait-for-stable-cluster"),
        what="waits until all members have rejoined",
    )
    why = (
        "removes the override. Afterwards, approve any pending certificate signing requests (list them with oc get csr)"
    )
    yield Step(where=first, command=suggest(ROUTINE, _PATCH, _OVERRIDE % "null"), what=why)


def _resources(companions: Sequence[CompanionFile]) -> Mapping[str, CompanionFile]:
    """Return the control-plane files to include in the static pod resources archive, keyed by their path in the archive."""
    own = (file for file in companions if file.listed.path.startswith(f"{STATIC_POD_RESOURCES}/"))
    return {file.listed.path.removeprefix(f"{_PARENT}/"): file for file in own}


def _archive_beside(source: Path) -> Path | None:
    """Return the resources archive that `cluster-backup.sh` wrote next to a snapshot, if there is one. Raises
    `CompanionsMissing` if the archive is corrupt.
    """
    # The source may be an etcd data directory instead of a directory that contains a snapshot.
    with contextlib.suppress(errors.SourceUnknown, OSError):
        source = snapshot_of(source) if file_status.is_dir(source) else source
    named = _SNAPSHOT.fullmatch(source.name)
    if named is None or not file_status.exists(archive := source.with_name(f"static_kuberesources{named[1]}.tar.gz")):
        return None
    if not any(name.startswith(f"{_RESOURCES}/") for name in names_in(archive) or ()):
        raise errors.CompanionsMissing(
            "the tar file from OpenShift's cluster-backup.sh is corrupt or does not contain static pod resources",
            where=str(archive),
            next_step="specify another backup. Alternatively, copy the snapshot to another directory without the tar "
            "file and specify that copy; backstay will then use the static pod resources from this host",
        )
    return archive
