"""Recovery for k0s. `k0s restore` is run on one controller whose data directory contains no cluster, and the other
controllers join with a token, as during installation.

    k0s_backup_ID.tar.gz    etcd-snapshot.db, k0s.yaml, and the data directory's pki/, manifests/ and helmhome/

`k0s restore` does not bump the revision, so backstay rewrites the archive even if `k0s backup` created it. In k0s, etcd
listens for clients only on the loopback address, so hosts cannot query each other.

k0s deletes the objects that a manifest defines when that manifest disappears. The recovery therefore keeps this host's
files, unless the host has been reinstalled. Their backed-up versions are omitted from the archive, because
`k0s restore` would overwrite the current files with them.
"""

import contextlib
import io
import os
import posixpath
import re
import tarfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from backstay import errors
from backstay.backups.companions.paths import CONFIGURATION
from backstay.durable import Disk, translated
from backstay.errors.suggest import OWN, ROUTINE, Command, advice, fragment, options, suggest
from backstay.host.discovery import HostFiles, K0sController, etcd_flags
from backstay.host.discovery.k0s_snap import K0S_UNIT, USUAL_CONTROLLER, find_controller
from backstay.host.service_commands import ServiceManager, control
from backstay.recover.distributions.procedure import (
    STATE,
    JoinProcedure,
    Reset,
    RestoreProcedure,
    Step,
    flags,
    in_url,
    move_aside_command,
)
from backstay.recover.distributions.tar_gz import Archive, names_in, new_archive
from backstay.recover.sources.choice import SourceChoice
from backstay.repository.points.companions import CompanionFile

_SERVICE = K0S_UNIT.removesuffix(".service")
_SNAPSHOT = "etcd-snapshot.db"
_SETTINGS = "k0s.yaml"
_AUTHORITY = "pki/ca.key"
_AUTHORITIES = (_AUTHORITY, "pki/sa.key", "pki/etcd/ca.key", "pki/front-proxy-ca.key")
_MANIFESTS = "manifests/"
_DIRECTORIES = ("pki/", _MANIFESTS, "helmhome/")
_DIRECTORY_MODE = 0o751
"""Directories must be traversable because k0s runs each component as a different user that needs access to its private key."""
_DEFAULT_SETTINGS = b"apiVersion: k0s.k0sproject.io/v1beta1\nkind: ClusterConfig\nmetadata:\n  name: k0s\n"
"""A minimal k0s configuration. A controller can run without a configuration file, but `k0s restore` requires one."""
_TOKEN_FILE = "/etc/k0s/join-token"
_NOT_FOR_JOIN = re.compile("token-file")
_SECRET_NAME = re.compile("SECRET|PASSWORD|TOKEN|KEY", re.IGNORECASE)


def plan(reset: Reset) -> RestoreProcedure:
    """Plan a k0s restore archive that combines this host's files with the backed-up files that match the restored data.
    Raises `CompanionsMissing` if the cluster's CA is not available.
    """
    controller = reset.discovery.k0s or USUAL_CONTROLLER
    target = reset.files.path(f"{STATE}/k0s_backup_{reset.id}.tar.gz")
    notes = reset.absent_encryption("/pki/")
    is_own_archive = _AUTHORITY in (names_in(reset.source) or ())
    saved = {} if is_own_archive else _in_data_directory(reset.companions)
    authorities = _saved_authorities(reset.source, reset.companions)
    is_reinstalled = not reset.has_own_log and _has_other_authorities(reset.files, controller, authorities)
    present = {} if is_reinstalled else _below(f"{controller.data_dir}/", reset.companions_of_host())
    if not any(authorities.values()):
        if not reset.files.may_exist(f"{controller.data_dir}/{_AUTHORITY}"):
            raise reset.lacks("the cluster's certificate authorities", "an archive created by `k0s backup`")
        notes.append(
            "the backup does not contain certificates or manifests, so the k0s restore archive uses the current ones "
            "from this host"
        )
    elif is_reinstalled:
        notes.append(
            "k0s has created new certificate authorities on this host, so the certificates and manifests here will "
            "be replaced with those in the backup"
        )
    if present and not reset.has_own_log:
        notes.append(
            f"backstay copies only missing files from the backup to {controller.data_dir}/manifests and does not "
            "overwrite existing files. If an object has been removed from one of the existing files, k0s will delete "
            "that object again after the restore"
        )

    def is_wanted(name: str) -> bool:
        """Check whether a file from the backup should be restored.

        When recovering from this host's own data, a missing manifest is assumed to have been deleted on purpose.
        Manifests are then normally restored only if the host has none at all.
        """
        if is_reinstalled:
            return True
        if reset.has_own_log and name.startswith(_MANIFESTS):
            return not reset.files.names(f"{controller.data_dir}/{_MANIFESTS}")
        return not os.path.lexists(reset.files.path(f"{controller.data_dir}/{name}"))

    settings = b""  # Prefer this host's configuration to the backup's, because it contains the etcd member's address.
    with contextlib.suppress(OSError, ValueError):
        settings = reset.files.read_bytes(controller.configuration)
    has_settings = bool(settings)
    if not has_settings:
        settings = (
            _file_in(reset.source, _SETTINGS) if is_own_archive else _settings_of(reset.companions)
        ) or _DEFAULT_SETTINGS
        if b"peerAddress" in settings:
            notes.append(
                "the k0s.yaml in the archive contains the addresses of the backed-up host. If this host has a "
                f"different address, create {controller.configuration} with the new address, then rerun this command"
            )

    def write(snapshot: Path, disk: Disk) -> None:
        with new_archive(disk, target, directory_mode=_DIRECTORY_MODE) as archive, snapshot.open("rb") as content:
            archive.add(_SNAPSHOT, content, snapshot.stat().st_size)
            archive.add(_SETTINGS, io.BytesIO(settings), len(settings))
            for name, file in {**{name: saved[name] for name in filter(is_wanted, saved)}, **present}.items():
                archive.add_companion(name, file)
            if is_own_archive:
                _copy_others(reset.source, archive, is_wanted)

    replaced = ("etcd", "pki", "manifests") if is_reinstalled else ("etcd",)
    return RestoreProcedure(
        target=target,
        write=write,
        steps=list(_steps(reset, controller, target, replaced, has_settings=has_settings)),
        notes=notes,
    )


def refuse_new_authorities(choice: SourceChoice, controller: K0sController, files: HostFiles) -> tuple[str, ...]:
    """Check that this host's CAs still match the backup, and return any warnings. This check applies when a recovery
    replaces only etcd's data and does not replay this host's WAL.

    Raises `LayoutUnsupported` if k0s has created new CAs, because only the full `k0s restore` procedure can restore the
    old ones.
    """
    try:
        saved = _saved_authorities(choice.local.path, choice.companions())
    except errors.BackstayError as problem:
        return (
            f"cannot determine whether the certificate authorities on this host still match the backup: {problem.what}",
        )
    if _has_other_authorities(files, controller, saved):
        raise errors.LayoutUnsupported(
            "k0s has created new certificate authorities on this host, so restoring only the etcd data is not enough",
            where=f"{controller.data_dir}/pki",
            why="the cluster's workers and tokens depend on the certificate authorities in the backup",
            next_step=advice(
                "run `{}` on this controller; it prints commands that also restore the certificates and manifests",
                suggest(OWN, "sudo backstay recover --for k0s {}", choice.options.typed),
            ),
        )
    return ()


def plan_join(controller: K0sController, url: str, files: HostFiles) -> JoinProcedure:
    """Return the commands that join this controller to the cluster at `url` and replicate its data."""
    there = urlsplit(url).hostname or url
    leave = suggest(ROUTINE, "sudo k0s etcd leave --peer-address {}", controller.peer_address or "IP")
    token = suggest(ROUTINE, "sudo k0s token create --role=controller --expiry=1h")
    same = flags(etcd_flags.without(controller.arguments, _NOT_FOR_JOIN))
    # With --force, k0s writes a new unit that contains only the variables given with --env. Secrets are not printed.
    secret = [name for name, value in controller.variables if "@" in value or _SECRET_NAME.search(name)]
    variables = options("--env", (f"{name}={value}" for name, value in controller.variables if name not in secret))
    install = suggest(ROUTINE, "sudo k0s install controller --force --token-file {}{}{}", _TOKEN_FILE, same, variables)
    more = (
        f"; first add --env NAME=VALUE for {', '.join(secret)}, using the values in the current unit" if secret else ""
    )
    steps = [
        Step(where="here", command=stop_command(files), what="etcd must be stopped first"),
        Step(
            where=there,
            command=leave,
            what="run this command only if `sudo k0s etcd member-list` on that controller still lists this host. If "
            "the cluster was restored, this host will not be listed",
        ),
        Step(where=there, command=token, what=f"save the output on this host as {_TOKEN_FILE}"),
    ]
    if files.may_exist(data := f"{controller.data_dir}/etcd"):
        steps.append(
            Step(
                where="here",
                command=move_aside_command(data),
                what="moves the old data aside, because a controller that already has data will not join the cluster",
            )
        )
    steps += [
        Step(where="here", command=install, what=f"reinstalls the same service with the join token{more}"),
        Step(
            where="here",
            command=suggest(ROUTINE, "sudo k0s start"),
            what="wait until `sudo k0s etcd member-list` lists this host before joining the next one",
        ),
    ]
    note = (
        f"if this host lost its entire data directory and k0s then created a new cluster, {controller.data_dir}/pki "
        "contains the wrong certificate authorities; rename that directory as well before starting k0s"
    )
    return JoinProcedure(tuple(steps), (note,))


def stop_command(files: HostFiles) -> Command:
    """Return the command that stops the controller. systemctl is preferred because, unlike `k0s stop`, it succeeds if
    the controller is already stopped.
    """
    controller = find_controller(files)
    return (
        control(ServiceManager.SYSTEMD, "stop", _SERVICE)
        if controller and controller.has_unit
        else suggest(ROUTINE, "sudo k0s stop")
    )


def _steps(
    reset: Reset, controller: K0sController, archive: Path, replaced: Sequence[str], *, has_settings: bool
) -> Iterator[Step]:
    (first, address), *others = reset.nodes
    stop = stop_command(reset.files)
    for name, _ in others:
        yield Step(
            where=name,
            command=stop,
            what="run on all remaining controllers, because an old member would disrupt the new cluster",
        )
    if reset.is_on_node:
        yield Step(where=first, command=stop, what="the restore fails if the controller is running")
    for name in replaced:
        if reset.files.may_exist(path := f"{controller.data_dir}/{name}"):
            yield Step(
                where=first,
                command=move_aside_command(path),
                what="moves the old files aside, because they must not be in the data directory during the restore",
            )
    is_usual = controller.data_dir == USUAL_CONTROLLER.data_dir
    more = fragment("") if is_usual else fragment(" --data-dir={}", controller.data_dir)
    if not has_settings:
        yield Step(
            where=first,
            command=suggest(ROUTINE, "sudo mkdir -p {}", posixpath.dirname(controller.configuration)),
            what="for k0s.yaml",
        )
    # Without `--config-out`, `k0s restore` writes k0s.yaml to the current directory.
    more = fragment(
        "{} --config-out={}",
        more,
        archive.with_name(f"k0s_{reset.id}.yaml") if has_settings else controller.configuration,
    )
    yield Step(
        where=first,
        command=suggest(ROUTINE, "sudo k0s restore{} {}", more, archive),
        what="restores the etcd data and the certificates",
    )
    if not reset.is_on_node:
        install = suggest(ROUTINE, "sudo k0s install controller -c {}", controller.configuration)
        yield Step(
            where=first, command=install, what="add the flags from the old installation, such as --enable-worker"
        )
    yield Step(
        where=first,
        command=suggest(ROUTINE, "sudo k0s start"),
        what="the API server is ready when `sudo k0s kubectl get nodes` succeeds",
    )
    for name, _ in others:
        join = suggest(OWN, "sudo backstay recover --join {}", f"https://{in_url(address)}:9443")
        yield Step(where=name, command=join, what="prints the commands to join this controller, without making changes")


def _in_data_directory(companions: Sequence[CompanionFile]) -> Mapping[str, CompanionFile]:
    """Return the control-plane files to include in the archive, keyed by their path in the archive. The result is empty
    if the files do not include the cluster's CA.
    """
    paths = [file.listed.path for file in companions if file.listed.path.endswith(f"/{_AUTHORITY}")]
    return _below(paths[0].removesuffix(_AUTHORITY), companions) if paths else {}


def _below(data_dir: str, companions: Sequence[CompanionFile]) -> Mapping[str, CompanionFile]:
    named = {file.listed.path.removeprefix(data_dir): file for file in companions}
    return {name: file for name, file in named.items() if name.startswith(_DIRECTORIES)}


def _saved_authorities(source: Path, companions: Sequence[CompanionFile]) -> Mapping[str, bytes]:
    """Return the backed-up CA keys from `source` if it is a `k0s backup` archive, otherwise from the backup's
    control-plane files.
    """
    if _AUTHORITY in (names_in(source) or ()):
        return {name: _file_in(source, name) for name in _AUTHORITIES}
    return {name: file.content for name, file in _in_data_directory(companions).items() if name in _AUTHORITIES}


def _has_other_authorities(files: HostFiles, controller: K0sController, saved: Mapping[str, bytes]) -> bool:
    """Check whether all of this host's CA keys differ from the backed-up keys (`saved`), as happens when k0s starts on
    an empty disk.

    Returns False if the host has no CA keys or if any of them match, because a deliberate CA rotation changes only some
    of the keys.
    """
    is_same = []
    for name, key in saved.items():
        with contextlib.suppress(OSError, ValueError):
            is_same += [files.read_bytes(f"{controller.data_dir}/{name}") == key] if key else []
    return bool(is_same) and not any(is_same)


def _settings_of(companions: Sequence[CompanionFile]) -> bytes:
    contents = (file.content for file in companions if file.listed.kind == CONFIGURATION)
    return next((content for content in contents if re.search(rb"(?m)^(spec:|kind: ClusterConfig)", content)), b"")


def _file_in(own_archive: Path, name: str) -> bytes:
    with translated(own_archive), tarfile.open(own_archive, "r:gz") as archive, contextlib.suppress(KeyError):
        if (content := archive.extractfile(name)) is not None:
            return content.read()
    return b""


def _copy_others(own_archive: Path, target: Archive, is_wanted: Callable[[str], bool]) -> None:
    with tarfile.open(own_archive, "r|gz") as archive:
        for entry in archive:
            is_other = entry.isfile() and entry.name not in (_SNAPSHOT, _SETTINGS)
            if is_other and is_wanted(entry.name) and (content := archive.extractfile(entry)):
                target.add(entry.name, content, entry.size, entry.mode)
