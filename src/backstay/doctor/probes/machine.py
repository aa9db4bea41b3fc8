"""Probes for the host: its etcd installation, processes, systemd units, etcd binary, API server and certificates."""

import contextlib
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.cluster import api_server
from backstay.cluster.certificates.inspect import CertificateFile, CertificatePaths, paths_from_flags, read, with_signed
from backstay.cluster.etcd_search import release_of
from backstay.doctor.facts import ApiServerFacts, Facts
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.errors.unknown import Maybe, Unknown
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.host import Host, UnitState
from backstay.host.accounts import ids_of
from backstay.host.control_plane import API_SERVER, CONTROLLERS, ETCD, KUBELET, STOP_ORDER
from backstay.host.discovery import EtcdHost, HostFiles, Installation, InstallationKind, discover, systemd, systemd_unit
from backstay.host.discovery.kubelet import flags_in_unit
from backstay.host.discovery.pod_manifest import read_pod
from backstay.host.discovery.urls import ADVERTISED, host_of, is_address, listening, port_of, urls_of
from backstay.host.manual import running_etcds
from backstay.host.member.find import Members
from backstay.host.member.kubelet import expired_certificate
from backstay.host.service_commands import manager_of
from backstay.host.silent_mounts import is_below
from backstay.recover import journal
from backstay.recover.host.facts import files_of
from backstay.recover.host.saved_pki import awaited_pki
from backstay.recover.states import (
    ON_STANDBY,
)
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.kubelet_settings import read_kubelet_settings
lazy from backstay.doctor.probes import log_files
lazy from backstay.doctor.repairs import journal as repair_journal
lazy from backstay.host.discovery.client_address import is_unresolvable

PROGRAMS = ("crictl", "kubeadm", "ssh")
"""Tools that are used in suggested commands but may not be installed on the host."""
CONTROL_PLANE = frozenset(STOP_ORDER)

_PROGRAM_DIRECTORIES = ("/usr/local/bin", "/usr/bin", "/bin", "/usr/local/sbin", "/usr/sbin", "/sbin", "/opt/bin")
_USUAL_PLACES_OF_MANIFESTS = ("/etc/kubernetes", "/root", "/tmp")
_SYSTEMD_CGROUP = re.compile(r"^\s*SystemdCgroup\s*=\s*true\b", re.MULTILINE)
_KUBEADM_KUBECONFIG = "/etc/kubernetes/controller-manager.conf"
_CLOCK_STEP = timedelta(seconds=5)
_START_SECONDS = 2
"""The precision with which the start time of a process is known."""
_ELF = b"\x7fELF"
_PROCESSORS = {3: "i686", 21: "ppc64le", 22: "s390x", 40: "armv7l", 62: "x86_64", 183: "aarch64", 243: "riscv64"}
"""CPU architectures, keyed by the machine number in the ELF header."""
_ALSO_RUN_BY = {"i686": "x86_64", "armv7l": "aarch64"}
"""Maps a 32-bit architecture to the 64-bit one that can also run its binaries, as on a Raspberry Pi with a 64-bit
kernel and a 32-bit userland.
"""
_DOWNLOADS = (b"<", b"Not ", b"\x1f\x8b", b"PK")
"""The leading bytes of web pages and archives, used to detect a download that was mistakenly saved as the etcd binary."""


def with_installation(facts: Facts, found: EtcdHost | None, host: Host, clock: Clock, *, stands_by: bool) -> Facts:
    """Add the facts that all other probes depend on: this host's etcd installation, its processes and the API server's
    settings.
    """
    assert found is not None
    options = facts.options
    selected = found.chosen.data_dir if found.chosen is not None and found.is_selected else None
    if stands_by and (recovery := last_recovery(host, clock, selected)) is not None and recovery.state in ON_STANDBY:
        # A recovery has put this host on standby, so repeat the etcd discovery with the static pod manifests that the
        # recovery saved.
        found = discover(host.root, files=files_of(host, recovery.plan), data_dir=selected)
    if etcd := unmanaged_etcd(found, options, host):
        reason = f"found a manually started etcd (process {etcd.process}) at {etcd.endpoint}"
        found = replace(found, found=(etcd,), chosen=etcd, reasons=(reason,))
        options = ConnectionOptions.of(etcd.client_urls[:1], etcd.credentials)
    data_dir = found.chosen.data_dir if found.chosen is not None else None
    suspects = [*(Path(finding.subject) for finding in found.findings), *([data_dir] if data_dir else [])]
    database = found.server.database if found.server is not None else None
    facts = replace(
        facts,
        options=options,
        discovery=found,
        installation=found.chosen,
        data_dir=data_dir or (database.parent if database is not None else None),
        unreadable=tuple(filter(is_closed, suspects)),
        lacks_credentials=options is not None and _is_missing(options.credentials.cert),
        services=manager_of(host.root),
        addresses=host.addresses(),
        has_other_cgroup_driver=bool(found.chosen and found.chosen.manifest) and _has_other_cgroup_driver(host),
    )
    facts = with_processes(facts, host)
    return replace(facts, api_server=_api_server(facts, found, HostFiles(host.root)))


def with_processes(facts: Facts, host: Host) -> Facts:
    """Add the running processes, their sockets and the holder of the database lock to the facts."""
    etcd, listeners, processes = facts.installation, host.listeners(), host.processes()
    lock, strangers, removed = None, set(), None
    if etcd is not None and etcd.data_dir is not None:
        lock = host.lock_holder(etcd.data_dir / "member" / "snap" / "db")
        member = Members(host).of_installation(etcd)
        etcds = (process for process in processes if process.runs("etcd") and process.pid != etcd.process)
        strangers = {process.pid for process in etcds if member.owns(process) is False}
        removed = None if facts.is_data_unmounted else member.removed_file()
    ports = {port_of(etcd.endpoint)} if etcd is not None else set()
    ports |= {port for _, _, port in listening(facts.flags) if not facts.serves}
    facts = replace(
        facts,
        processes=processes,
        listeners=listeners,
        connections=tuple(connection for port in sorted(ports) for connection in host.connections(port)),
        strangers=frozenset(strangers),
        lock=lock,
        removed_file=removed,
    )
    return replace(facts, unused_peer_port=_unused_peer_port(facts, host))


def _unused_peer_port(facts: Facts, host: Host) -> int | None:
    """Return etcd's peer port if no other member is connected to it, even though this member and others are serving
    requests.

    Otherwise, return None. The result is also None if etcd's socket is not visible, for example because etcd runs in
    another network namespace.
    """
    if not facts.serves or not facts.serving_peers:
        return None
    own = {process.pid for process in facts.etcd_processes}
    opened = {listener.port for listener in facts.listeners if listener.pid in own}
    ports = {port for flag, _, port in listening(facts.flags) if flag == "listen-peer-urls"}
    if not ports or not ports <= opened or any(map(host.connections, ports)):
        return None
    return min(ports)


def with_files(facts: Facts, host: Host, clock: Clock) -> Facts:
    """Add the facts that can be read from the installation's files."""
    recovery = ""
    pki = None
    with contextlib.suppress(BackstayError, OSError):
        recovery = journal.option_to_finish(host, LocalDisk(), clock, facts.selected_dir)
        pki = None if recovery else awaited_pki(host, LocalDisk(), facts.now)
    has_static_pods = _has_static_pods(facts)
    directories = [host.path(directory) for directory in _PROGRAM_DIRECTORIES]
    moved = {
        program: _moved_manifests(host, facts.discovery, program) if facts.discovery and is_missed else ()
        for program, is_missed in ((ETCD, not facts.serves), (API_SERVER, facts.lacks_api_server))
    }
    facts = replace(
        facts,
        machine=os.uname().machine,
        clock=host.clock(),
        missing_programs=frozenset(
            name for name in PROGRAMS if not any(file_status.exists(d / name) for d in directories)
        ),
        open_recovery=recovery,
        lacks_saved_pki=pki is not None,
        is_pki_half_changed=pki is not None and pki.has_begun,
        open_repair=repair_journal.open_title(host, clock, facts.selected_dir),
        masked_unit=masked_unit(host),
        moved_manifest=next(iter(moved[ETCD]), None),
        moved_api_manifest=next(iter(moved[API_SERVER]), None),
        differing_manifests={program: paths for program, paths in moved.items() if len(paths) > 1},
        certificates=certificates_of(facts),
        expired_kubelet_certificate=expired_certificate(HostFiles(host.root), facts.now) if has_static_pods else None,
    )
    facts = replace(facts, outdated_pods=_outdated_pods(facts, host) if has_static_pods else ())
    return _with_etcd_files(facts, host)


def _with_etcd_files(facts: Facts, host: Host) -> Facts:
    etcd = facts.installation
    if etcd is None or etcd.data_dir is None:
        return facts
    changed_file = _last_changed_file(etcd, etcd.data_dir)
    return replace(
        facts,
        release=release_of(etcd),
        changed=datetime.fromtimestamp(changed_file.stat().st_ctime, UTC) if changed_file is not None else None,
        changed_file=changed_file,
        unresolved_names=_unresolved_names(etcd) if facts.etcd_processes and etcd.uses_host_network else (),
        newer_files=_newer_than_process(etcd, facts),
        program_problem="" if facts.serves else _why_not_started(host, etcd),
        has_no_container=not facts.serves and log_files.lacks_container(host, etcd),
    )


def _has_static_pods(facts: Facts) -> bool:
    """Check whether this host's kubelet runs static pods that are relevant to the examined etcd."""
    if facts.server is not None or facts.discovery is None or not facts.discovery.static_pods:
        return False
    return facts.is_pod or not facts.selected_dir or facts.api_server is not None


def needed_names(facts: Facts) -> tuple[CertificateFile, ...]:
    """Return the certificates, with unused host names removed from the names that the peer certificate must cover
    (`wanted_names`).

    Members of a working cluster connect to the peer URLs in the member list, so names that appear only in etcd's flags
    are not needed.

    All names are kept if this host's address has changed, or if this member has known peers but is not currently in a
    working cluster with them.
    """
    peer = facts.installation.paths.get("peer-cert-file") if facts.installation is not None else None
    members = facts.live.members if facts.live is not None and facts.serves else ()
    has_moved = any(found.missing_names for found in facts.certificates if found.path != peer)
    if has_moved or (facts.peers and len(members) < 2):
        return facts.certificates
    used = {host_of(url) for member in members for url in member.peer_urls if len(members) > 1}
    return tuple(
        replace(found, wanted_names=found.wanted_names & used) if found.what == "peer certificate" else found
        for found in facts.certificates
    )


def units(facts: Facts, host: Host) -> Maybe[Mapping[str, UnitState]]:
    """Return the states of the services that run etcd on this host, or an empty mapping if there is no service manager."""
    if host.units is None or facts.discovery is None:
        return {}
    names = {KUBELET if etcd.manifest is not None else etcd.unit for etcd in facts.discovery.found}
    names |= {facts.server.unit} if facts.server is not None else set()
    states = {}
    for name in sorted(names - {""}):
        state = host.units.state(name)
        if isinstance(state, Unknown):
            return state
        states[name] = state
    return states


def last_recovery(host: Host, clock: Clock, data_dir: Path | None = None) -> journal.RecoveryJournal | None:
    """Return the journal of this host's latest recovery, or None if it does not exist or cannot be read."""
    with contextlib.suppress(BackstayError, OSError):
        return journal.newest(host.path(journal.DIRECTORY), LocalDisk(), clock, data_dir)
    return None


def stranger_answers(facts: Facts, options: ConnectionOptions) -> bool:
    """Check whether a different etcd is listening on the address of this host's etcd and would respond instead of it."""
    if facts.kind is InstallationKind.STATEFULSET:
        return False  # The pod has its own IP address, so no process on this host can respond in its place.
    own = (
        {Endpoint.parse(url) for url in facts.installation.client_urls}
        if facts.strangers and facts.installation and not facts.installation.lasting_url
        else set()
    )
    ports = {listener.port for listener in facts.listeners if listener.pid in facts.strangers}
    return all(endpoint in own and endpoint.port in ports for endpoint in options.endpoints)


def unmanaged_etcd(found: EtcdHost, options: ConnectionOptions | None, host: Host) -> Installation | None:
    """Return a manually started etcd for `doctor` to examine if no installation was found and no endpoint was specified."""
    is_last_resort = found.chosen is None and found.server is None and options is None
    return next(iter(started_by_hand(host)), None) if is_last_resort else None


def started_by_hand(host: Host) -> list[Installation]:
    """Return the etcd processes on this host that run outside containers. For an etcd in a container, such as under
    kind, the paths in its settings do not refer to host files.
    """
    return [found.etcd for found in running_etcds(host)]


def is_closed(path: Path) -> bool:
    """Check whether the current user is denied permission to open `path`."""
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK))
    except (OSError, ValueError) as problem:
        return isinstance(problem, PermissionError)
    return False


def _is_missing(path: str) -> bool:
    return bool(path) and not os.path.lexists(path) and not is_closed(Path(path))


def masked_unit(host: Host) -> Path | None:
    """Return the symlink that masks etcd's systemd unit, or None if the unit is not masked or its unit file no longer exists."""
    mask, *originals = (host.path(f"{directory}/{systemd.UNIT}") for directory in systemd_unit.DIRECTORIES)
    return (
        mask
        if file_status.is_symlink(mask) and os.readlink(mask) == os.devnull and any(map(file_status.is_file, originals))
        else None
    )


def why_not_run(program: Path) -> str:
    """Return the reason why the binary `program` cannot be executed, or an empty string if it can."""
    try:
        with program.open("rb") as file:
            head = file.read(20)
    except OSError as problem:
        return f"{problem.strerror}"
    if not os.access(program, os.X_OK):
        is_noexec = os.statvfs(program).f_flag & getattr(os, "ST_NOEXEC", 0)
        return "its file system is mounted with noexec" if is_noexec else "it is not executable"
    if head.startswith(_DOWNLOADS):
        return "it is an archive or a web page, not an executable"
    made_for = _PROCESSORS.get(int.from_bytes(head[18:20], "little")) if head.startswith(_ELF) else None
    own = os.uname().machine
    if made_for is not None and own not in (made_for, _ALSO_RUN_BY.get(made_for)):
        return f"it was built for {made_for}, but this host is {own}"
    return ""


def _why_not_started(host: Host, installation: Installation) -> str:
    """Return the reason why systemd cannot run the unit's command, or an empty string if it can."""
    directory = installation.working_directory
    if directory is not None and not file_status.is_dir(directory):
        return f"WorkingDirectory={directory} does not exist"
    if installation.unit and installation.user and ids_of(host.root, installation.user, installation.group) is None:
        is_group = ids_of(host.root, installation.user) is not None
        missing = f"Group={installation.group}" if is_group else f"User={installation.user}"
        return f"{missing} does not exist on this host"
    return why_not_run(installation.program) if installation.program is not None else ""


def change_times(etcd: Installation) -> dict[Path, float]:
    """Return the last change times, as Unix timestamps, of etcd's certificates, its binary and, normally, its
    configuration files.
    """
    # Ignore a container's configuration files, because Docker rewrites them whenever the container exits.
    settings = () if etcd.container else etcd.sources
    times = {}
    for path in filter(None, (*settings, *etcd.paths.values(), etcd.program)):
        with contextlib.suppress(OSError):
            if file_status.is_file(path):
                times[path] = path.stat().st_ctime
    return times


def _newer_than_process(etcd: Installation, facts: Facts) -> tuple[Path, ...]:
    ages = [process.started_seconds_ago for process in facts.etcd_processes if process.started_seconds_ago is not None]
    if not ages:
        return ()
    started = facts.now.timestamp() - min(ages)
    return tuple(path for path, changed in change_times(etcd).items() if changed > started + _START_SECONDS)


def _unresolved_names(etcd: Installation) -> tuple[str, ...]:
    hosts = dict.fromkeys(map(host_of, urls_of(etcd.flags, "advertise-client-urls")))
    return tuple(host for host in hosts if host and not is_address(host) and is_unresolvable(host))


def _last_changed_file(etcd: Installation, data_dir: Path) -> Path | None:
    if etcd.container:
        return None  # Docker rewrites a container's configuration files whenever the container exits.
    if etcd.kind is InstallationKind.STATEFULSET:
        return None  # The files were mounted or written when the Job started, so their change times are meaningless.
    drop_ins = (file.parent for file in etcd.sources if file.parent.suffix == ".d")
    paths = (*etcd.sources, *drop_ins, *etcd.paths.values(), etcd.program or data_dir, data_dir)
    return max(filter(os.path.exists, paths), key=lambda path: path.stat().st_ctime, default=None)


def _moved_manifests(host: Host, found: EtcdHost, program: str) -> tuple[Path, ...]:
    """Return the manifests for `program` that were moved out of the manifest directory, one per distinct content.

    Files owned by other users are ignored because the kubelet would run them as root.
    """
    by_content: dict[str, Path] = {}
    for directory in dict.fromkeys([found.manifests.parent, *map(host.path, _USUAL_PLACES_OF_MANIFESTS)]):
        if is_below(directory, host.silent_mounts()):
            continue
        with contextlib.suppress(OSError):
            paths = [folder / f"{program}.yaml" for folder in (directory, *sorted(directory.iterdir()))]
            for path in (path for path in paths if not is_below(path, host.silent_mounts())):
                with contextlib.suppress(OSError, ValueError):
                    is_candidate = path.parent != found.manifests and path.lstat().st_uid in (0, os.geteuid())
                    text = HostFiles(Path("/")).read(str(path.absolute())) if is_candidate else ""
                    if text and program in read_pod(text).programs:
                        by_content.setdefault(text, path)
    return tuple(by_content.values())


def _has_other_cgroup_driver(host: Host) -> bool:
    """Check whether the kubelet uses the `systemd` cgroup driver while containerd does not. kubeadm configures the
    kubelet for `systemd`, but containerd defaults to `cgroupfs`.
    """
    files, settings = HostFiles(host.root), "/etc/containerd/config.toml"
    kubelet = read_kubelet_settings(host.root, flags_in_unit(files))
    driver = kubelet.get("cgroupDriver", "cgroup-driver")
    if "/k3s/" in kubelet.get("containerRuntimeEndpoint", "container-runtime-endpoint"):
        return False  # RKE2 bundles its own containerd.
    with contextlib.suppress(OSError, ValueError):
        containerd = files.read(settings) if files.is_file(settings) else ""
        is_installed = any(map(files.is_file, ("/usr/bin/containerd", "/usr/local/bin/containerd")))
        return is_installed and driver == "systemd" and not _SYSTEMD_CGROUP.search(containerd)
    return False


def _api_server(facts: Facts, found: EtcdHost, files: HostFiles) -> ApiServerFacts | None:
    """Return the facts about this host's API server, or None if there is none or it seems unrelated to this etcd."""
    is_running, etcd = bool(facts.processes_of(API_SERVER)), found.chosen
    if (
        etcd is not None
        and (etcd.manifest is None or facts.selected_dir)
        and not api_server.serves_kubernetes(etcd, found, files)
    ):
        return None
    if pods := found.pods_running(API_SERVER):
        path, unit = pods[0].path, ""
    elif (file := systemd_unit.find_unit(files, api_server.UNIT)) and (
        is_running or systemd_unit.is_enabled(files, api_server.UNIT)
    ):
        path, unit = files.path(file), api_server.UNIT
    else:
        return None
    try:
        settings = api_server.read_api_server(found, files)
    except (OSError, ValueError) as problem:
        return ApiServerFacts(path, Unknown("the API server", f"`{path}`: {problem}"), is_running, unit=unit)
    assert settings is not None
    return ApiServerFacts(path, settings, is_running, None, unit, api_server.trusts(settings, etcd) if etcd else None)


def certificates_of(facts: Facts) -> tuple[CertificateFile, ...]:
    """Read the certificates of etcd, its clients and the API server. A file that serves several purposes is included only once."""
    first: dict[Path, CertificatePaths] = {}
    for paths in _certificate_paths(facts):
        earlier = first.setdefault(paths.certificate, paths)
        if not facts.serves:
            first[paths.certificate] = replace(earlier, wanted_names=earlier.wanted_names | paths.wanted_names)
    return tuple(map(read, with_signed(list(first.values()))))


def _certificate_paths(facts: Facts) -> Iterator[CertificatePaths]:
    etcd, settings = facts.installation, facts.api_server.settings if facts.api_server is not None else None
    of_server = settings.paths if isinstance(settings, Installation) else {}
    if etcd is not None:
        peer_urls = [url for url in urls_of(etcd.flags, ADVERTISED) if url.startswith("https:")]
        client_names = (
            [etcd.credentials.server_name] if etcd.credentials.server_name else map(host_of, etcd.client_urls)
        )
        yield from paths_from_flags(etcd.paths, frozenset(client_names), frozenset(map(host_of, peer_urls)))
        authority = Path(etcd.credentials.cacert) if etcd.credentials.cacert else None
        if etcd.credentials.cert:
            own, key = Path(etcd.credentials.cert), Path(etcd.credentials.key)
            yield CertificatePaths("backstay client certificate", own, key, authority)
        if client := of_server.get("etcd-certfile"):
            trusted = etcd.paths.get("trusted-ca-file", authority)
            yield CertificatePaths("API server client certificate", client, of_server.get("etcd-keyfile"), trusted)
    shown = (
        facts.server.directory / "tls/serving-kube-apiserver.crt" if facts.server else of_server.get("tls-cert-file")
    )
    if shown is not None and os.path.exists(shown):
        yield CertificatePaths("API server certificate", shown)


def _outdated_pods(facts: Facts, host: Host) -> tuple[str, ...]:
    """Return the static pods that started before the certificates were renewed.

    The renewal time is the modification time of the controllers' kubeconfigs. kubeadm renews these files along with the
    certificates, and the controllers read them only at startup.
    """

    def started(program: str) -> list[datetime]:
        ages = [process.started_seconds_ago for process in facts.processes_of(program)]
        is_pod = facts.discovery is not None and facts.discovery.pods_running(program) and facts.server is None
        return [facts.now - timedelta(seconds=age) for age in ages if age is not None and is_pod]

    def started_before(kubeconfig: str) -> tuple[str, ...]:
        try:
            renewed = datetime.fromtimestamp(host.path(kubeconfig).stat().st_mtime, UTC)
        except OSError:
            return ()
        if renewed > facts.now:
            return ()
        return tuple(name for name in STOP_ORDER if any(at < renewed - _CLOCK_STEP for at in started(name)))

    for program in CONTROLLERS:
        for process in facts.processes_of(program):
            kubeconfig = process.flag("kubeconfig")
            if kubeconfig and program in (outdated := started_before(kubeconfig)):
                return outdated
    if facts.expired_kubelet_certificate is not None:
        # If the kubelet's certificate has expired, the controllers may not be running at all. They exit when they lose
        # their leader lease, and the kubelet does not restart them.
        return started_before(_KUBEADM_KUBECONFIG)
    return ()
