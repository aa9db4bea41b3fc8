"""Runs inside the Job that mounts an etcd pod's volume. It prepares the Job so that the other remote functions can
treat the volume as a host.
"""

import contextlib
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

from backstay import errors
from backstay.durable import translated
from backstay.durable.state_directory import POD_UPLOADS
from backstay.errors.known_values import Shell, typed_in
from backstay.host.control_plane import is_locked
from backstay.host.discovery import Installation, command_lines, discover, etcd_flags
from backstay.host.discovery.statefulset_pod import FILE, PodSettings
from backstay.host.member import hold_file
from backstay.host.pod import PodHost
from backstay.recover.bootstrap.old_cluster import own_member
from backstay.recover.peers import accepts, waits_for_quorum
from backstay.remote.session import Session
from backstay.remote.statefulset.lifetime import hold_open
from backstay.resolve.configured_backups import find_configured_backups
from backstay.runtime import file_status
from backstay.runtime.wait import wait_until
from backstay.text.typed_json import to_json

UPLOADS = POD_UPLOADS
_REACH_SECONDS = 45.0
"""How long to wait for etcd to become reachable. Cluster DNS may cache a pod's old address for 30 seconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PodDescription:
    """Details of an etcd pod that are not available from the Job's environment variables.

    * `volumes`: the mount points of the pod's own PVCs
    * `host_paths`: the mount points of its hostPath volumes, if they may contain the data
    * `statefulset`: the options that the administrator used to identify the StatefulSet
    """

    name: str
    statefulset: str
    address: str
    image: str
    words: tuple[str, ...]
    volumes: tuple[str, ...]
    host_paths: tuple[str, ...]
    needs_volume: bool
    aliases: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeState:
    """The state of a pod's volume and the settings that affect its recovery.

    `restores_itself` is true if the startup script replaces the data whenever the cluster has no quorum.
    `lacks_etcdctl_user` is true if the pod has etcd's root password but etcdctl would not use it by default.
    """

    peer_urls: tuple[str, ...]
    is_held: bool
    restores_itself: bool
    lacks_etcdctl_user: bool
    has_password: bool
    is_on_claim: bool


def enter_pod(session: Session, pod: PodDescription) -> VolumeState:
    """Initialise the session for an etcd pod. This must be the session's first call.

    Raises `LayoutUnsupported` if the pod's configuration is not supported, or `HostUnreachable` if the Job cannot
    connect to a running etcd.
    """
    host = session.host
    session.until_exit.enter_context(typed_in(Shell(uses_sudo=False, statefulset=pod.statefulset)))
    session.until_exit.enter_context(hold_open(host.root))
    flags = _flags(pod, {**session.environment, "HOSTNAME": pod.name})
    settings = PodSettings(address=pod.address, image=pod.image, flags=flags, aliases=pod.aliases)
    host.path(FILE).write_text(json.dumps(to_json(settings)))
    found = discover(host.root)
    if (etcd := found.chosen) is None or etcd.data_dir is None or not etcd.name:
        raise _unsupported("; ".join(found.reasons[1:]) or "the member name is computed by a script")
    volume = ""
    if pod.needs_volume:
        volume = _volume_of(etcd, "data-dir", pod)
        if etcd.wal_dir is not None:
            _volume_of(etcd, "wal-dir", pod)
        session.host = PodHost(host.root, volume, session.request)
    password = _root_password(session, flags)
    lacks_etcdctl_user = bool(password) and "ETCDCTL_USER" not in session.environment
    session.environment = _with_credentials(session, etcd, password)
    peer_urls = own_member(etcd, ()).peer_urls
    _require_reachable(session, etcd, peer_urls)
    return VolumeState(
        peer_urls=peer_urls,
        is_held=hold_file.is_held(etcd.data_dir),
        restores_itself=flags.get("disaster-recovery", "").lower() in ("yes", "true", "1"),
        lacks_etcdctl_user=lacks_etcdctl_user,
        has_password=bool(password),
        is_on_claim=volume in pod.volumes,
    )


def append_to_upload(session: Session, name: str, piece: bytes, modified: float) -> str:
    """Append a chunk to the uploaded file `name` and return its path in the Job."""
    path = session.host.path(f"{UPLOADS}/{name}")
    if not file_status.exists(path):
        session.watch().begin(f"receiving {name}", None)
    with translated(path):
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with path.open("ab") as file:
            file.write(piece)
        os.utime(path, (modified, modified))
    return str(path)


def _flags(pod: PodDescription, variables: Mapping[str, str]) -> dict[str, str]:
    try:
        words = command_lines.arguments_of("etcd", pod.words)
        if words is None:
            words = list(pod.words) if pod.words and pod.words[0].startswith("-") else []
        typed = etcd_flags.of_words(command_lines.expand_variables(words, variables))
        # Expand the command line again, this time with a placeholder for each unknown environment variable. A flag
        # whose value differs between the two results depends on such a variable.
        marked = etcd_flags.of_words(command_lines.expand_variables(words, _with_placeholders(words, variables)))
    except ValueError as problem:
        raise _unsupported(str(problem)) from problem
    for flag in ("name", "data-dir", "wal-dir", "initial-advertise-peer-urls"):
        if typed.get(flag) != marked.get(flag) or {"$", "`"} & set(typed.get(flag, "")):
            raise _unsupported(f"--{flag} is computed by a script")
    flags = etcd_flags.of_image(pod.image) | etcd_flags.of_variables(variables) | typed
    flags.pop("root-password", None)
    return flags


def _with_placeholders(words: list[str], variables: Mapping[str, str]) -> dict[str, str]:
    return dict.fromkeys(command_lines.variables_in(" ".join(words)), "unknown") | dict(variables)


def _volume_of(etcd: Installation, flag: str, pod: PodDescription) -> str:
    directory = PurePosixPath(etcd.flags.get(flag, ""))
    volumes = [volume for volume in (*pod.volumes, *pod.host_paths) if directory.is_relative_to(volume)]
    if not volumes:
        raise _unsupported(
            f"--{flag} does not point to a directory on one of this pod's PVCs ({etcd.flags.get(flag, 'it is not set')})"
        )
    return max(volumes, key=len)


def _root_password(session: Session, flags: Mapping[str, str]) -> str:
    """Return etcd's root password from Bitnami's environment variables, or "" if it is not set."""
    if file := flags.get("root-password-file"):
        with contextlib.suppress(OSError):
            return session.host.path(file).read_text().rstrip("\n")
    return session.environment.get("ETCD_ROOT_PASSWORD", "")


def _with_credentials(session: Session, etcd: Installation, password: str) -> dict[str, str]:
    """Return the session's environment with etcd's credentials added. ETCDCTL_* variables are removed because they
    apply only inside etcd's own pod.
    """
    environment = {name: value for name, value in session.environment.items() if not name.startswith("ETCDCTL_")}
    if password:
        environment |= {"BACKSTAY_USER": "root", "BACKSTAY_PASSWORD": password}
    if cluster := find_configured_backups(etcd.client_urls, environment, session.host).cluster:
        files = {"BACKSTAY_CACERT": cluster.cacert, "BACKSTAY_CERT": cluster.cert, "BACKSTAY_KEY": cluster.key}
        environment |= {name: str(path) for name, path in files.items() if path is not None}
    return environment


def _require_reachable(session: Session, etcd: Installation, peer_urls: tuple[str, ...]) -> None:
    """Raise `HostUnreachable` if etcd is running but cannot be reached. Otherwise, an etcd behind a NetworkPolicy would
    be mistaken for one that is down.

    etcd opens its ports before it opens its database. If the database is locked, etcd must therefore be listening.

    Bitnami's latest startup script is a special case, because it accepts only local clients until there is quorum. The
    peer port is then used to confirm that etcd is not serving requests.
    """
    assert etcd.data_dir is not None
    database = etcd.data_dir / "member/snap/db"

    def is_state_known() -> bool:
        return not is_locked(database) or accepts(etcd.endpoint) or waits_for_quorum(peer_urls, etcd)

    if not wait_until(is_state_known, session.clock, timeout=_REACH_SECONDS):
        raise errors.HostUnreachable(
            "etcd is running, but backstay's pod cannot connect to it",
            where=etcd.endpoint,
            next_step="allow pods with the label app.kubernetes.io/name=backstay in the NetworkPolicy, and set "
            "publishNotReadyAddresses on the headless Service",
        )


def _unsupported(why: str) -> errors.BackstayError:
    return errors.LayoutUnsupported(
        "cannot locate this member from the StatefulSet's pod template",
        why=why,
        next_step="store the etcd data on a PVC, and set the member name, peer URL and data directory with flags or "
        "ETCD_ environment variables",
    )
