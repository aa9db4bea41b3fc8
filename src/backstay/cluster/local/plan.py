"""Plans `cluster up`: chooses the members, addresses and steps, and rejects invalid requests.

Planning reads the source and looks for free ports, but does not change anything. If the directory already contains a
cluster, that cluster is resumed and conflicting options are rejected.
"""

import contextlib
import random
import socket
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.cluster import MOST_MEMBERS
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.hash_check import HashPromise
from backstay.cluster.local.cluster_json import FILE_NAME, SAFE_NAME, LocalCluster, LocalMember, Origin, load_cluster
from backstay.cluster.local.grow_source import GrownDirectory, read_directory
from backstay.cluster.local.next_command import has_quorum, next_command, whole_members
from backstay.durable import refuse_occupied
from backstay.errors.known_values import known
from backstay.runtime import file_status
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.opened.data_directory import is_data_directory
from backstay.snapshot.opened.downloads import shown
from backstay.snapshot.restore import Changes, NewCluster, RestorePlan, Target
from backstay.telemetry import Progress

DEFAULT_MEMBERS = 3
DEFAULT_NAME = "local"
PORTS = range(20_000, 32_000)
"""The ports that local clusters use. They are below the kernel's ephemeral port range, so conflicts are rare."""

_PORT_ATTEMPTS = 1000


@dataclass(frozen=True, slots=True)
class UpOptions:
    """The options for `cluster up`, where None means unspecified. `user` is required if the source directory has
    authentication enabled.
    """

    directory: Path
    program: EtcdProgram | None
    name: str | None = None
    member_count: int | None = None
    source: Path | None = None
    tls: bool | None = None
    user: str = ""
    password: str = ""
    unpacking: Unpacking | None = None
    """The settings for opening a compressed or encrypted source."""


@dataclass(frozen=True, slots=True)
class UpPlan:
    """The plan for `cluster up`. `is_new` is False when resuming an existing cluster. `promise` is the HashKV that all
    members are expected to report.
    """

    cluster: LocalCluster
    is_new: bool
    restore: RestorePlan | None
    promise: HashPromise | None
    steps: tuple[str, ...]
    notices: tuple[str, ...]

    @property
    def changes_source(self) -> bool:
        """Whether the source directory will be used in place as a member's data directory, which cannot be undone."""
        return self.is_new and self.cluster.origin is Origin.DIRECTORY


def plan_up(wish: UpOptions, chance: random.Random, progress: Progress) -> UpPlan:
    """Plan `cluster up`. Raise `ClusterDiffers` if the options conflict with an existing cluster, `EtcdProgramMissing`
    if there is no etcd binary and `Usage` if an option is invalid. Errors from reading the source are propagated.
    """
    directory = wish.directory.absolute()
    if file_status.exists(directory / FILE_NAME):
        return _going_on(load_cluster(directory), wish)
    refuse_occupied(directory)
    if wish.program is None:
        raise errors.EtcdProgramMissing(
            "a local cluster requires the `etcd` binary, which was not found on this machine"
        )
    count = DEFAULT_MEMBERS if wish.member_count is None else wish.member_count
    if not 1 <= count <= MOST_MEMBERS:
        raise errors.Usage(
            f"invalid number of members: {count}",
            where="--members",
            why=f"the value must be between 1 and {MOST_MEMBERS}",
        )
    name = wish.name or DEFAULT_NAME
    if not SAFE_NAME.fullmatch(name):
        raise errors.Usage(
            f"{name!r} is not a valid cluster name", where="--name", next_step="use only letters and digits"
        )
    source = wish.source.absolute() if wish.source is not None else None
    if source is None:
        return _founding(_cluster(directory, wish, name, count, chance, Origin.NEW, None), wish)
    if file_status.is_dir(source) and is_data_directory(source):
        progress.begin(f"reading {source}", None)
        grown = read_directory(source, wish.program)
        cluster = _cluster(directory, wish, name, count, chance, Origin.DIRECTORY, source, grown.name)
        return _growing(cluster, grown, wish)
    cluster = _cluster(directory, wish, name, count, chance, Origin.FILE, source)
    return _restoring(cluster, wish.unpacking, progress)


def targets_of(cluster: LocalCluster) -> tuple[NewCluster, tuple[Target, ...]]:
    """Return the cluster definition and the member data directories to use for a restore."""
    new = snapshot_restore.new_cluster(cluster.initial_cluster, cluster.token)
    return new, tuple(Target(member.name, member.data_directory) for member in cluster.members)


def _cluster(
    directory: Path,
    options: UpOptions,
    name: str,
    count: int,
    chance: random.Random,
    origin: Origin,
    source: Path | None,
    first_name: str = "",
) -> LocalCluster:
    assert options.program is not None
    ports = iter(_free_ports(2 * count, chance))
    # Use TLS by default for a restored backup, because without client certificates any local user could read its
    # Secrets.
    is_tls = origin is Origin.FILE if options.tls is None else options.tls
    scheme = "https" if is_tls else "http"
    members: list[LocalMember] = []
    for number in range(1, count + 1):
        own = f"{name}-{number}" if f"{name}-{number}" != first_name else f"{name}-{number}-new"
        data_dir = directory / "data" / own
        if number == 1 and origin is Origin.DIRECTORY:
            assert source is not None
            own, data_dir = first_name, source
        client, peer = (f"{scheme}://127.0.0.1:{next(ports)}" for _ in range(2))
        members.append(LocalMember(number, own, data_dir, client, peer))
    token = f"{name}-{chance.getrandbits(64):016x}"
    return LocalCluster(directory, name, token, options.program, is_tls, origin, source, tuple(members))


def _founding(cluster: LocalCluster, options: UpOptions) -> UpPlan:
    if options.user:
        raise errors.Usage(
            "cannot log in to a new cluster because it does not have any users yet",
            where="--user",
            next_step="omit --user",
        )
    steps = [*_first_steps(cluster), f"start {_names(cluster.members)} and wait for each one to respond"]
    return UpPlan(cluster, True, None, None, tuple(steps), ())


def _restoring(cluster: LocalCluster, unpacking: Unpacking | None, progress: Progress) -> UpPlan:
    assert cluster.source is not None
    new, targets = targets_of(cluster)
    with snapshot_restore.open_source(cluster.source, skip_hash_check=False, unpacking=unpacking) as store:
        facts = snapshot_restore.examine(store, skip_hash_check=False, progress=progress)
        restore = snapshot_restore.make_plan(facts, Changes(), new, targets, offers_options=False)
    steps = [
        *_first_steps(cluster),
        f"restore {shown(cluster.source)} into {len(targets)} data directories at revision {restore.revision_after}",
        f"start {_names(cluster.members)} and wait for each one to respond",
        "compare the HashKV of all members with the restored data",
    ]
    return UpPlan(cluster, True, restore, None, tuple(steps), (*restore.changes, *restore.notices))


def _growing(cluster: LocalCluster, grown: GrownDirectory, options: UpOptions) -> UpPlan:
    if grown.has_users and not options.user:
        raise errors.Usage(
            f"the data in `{cluster.source}` has authentication enabled, so only a user with the root role can add members",
            next_step="add --user root:PASSWORD",
        )
    first, *others = cluster.members
    steps = list(_first_steps(cluster))
    if grown.has_version_gaps:
        steps.append(
            "remove the compacted records from the database, because their version numbers are not consecutive and "
            "would cause etcd to miscalculate key versions"
        )
    steps.append(f"start etcd {cluster.program.version} as {first.name}, using the data in {cluster.source}")
    if grown.peer_urls != (first.peer_url,):
        steps.append(f"change its peer address from {', '.join(grown.peer_urls) or 'none'} to {first.peer_url}")
    steps += [f"add {member.name} as a learner, start it and promote it once it has caught up" for member in others]
    steps.append(
        f"check that every member has the same HashKV as the source directory at revision {grown.promise.revision}"
    )
    notices = [f"{cluster.source} will be used directly as the data directory of member 1 of {len(cluster.members)}"]
    if others:
        notices.append(
            "`backstay serve` will no longer be able to open this data directory; to convert it back to a "
            "single-member cluster, use `backstay snapshot restore`"
        )
    return UpPlan(cluster, True, None, grown.promise, tuple(steps), tuple(notices))


def _going_on(cluster: LocalCluster, options: UpOptions) -> UpPlan:
    """Return the plan for resuming an existing cluster. Raise `ClusterDiffers` if the options conflict with its settings."""
    source = options.source.absolute() if options.source is not None else cluster.source
    differences = [
        ("--members", options.member_count, len(cluster.members)),
        ("--from", source and shown(source), cluster.source and shown(cluster.source)),
        ("--tls", options.tls, cluster.is_tls),
        ("--name", options.name, cluster.name),
        ("--etcd", options.program.path if options.program is not None else None, cluster.program.path),
    ]
    for flag, wanted, there in differences:
        if wanted is not None and wanted != there:
            with known(local_cluster=str(cluster.directory)):
                raise errors.ClusterDiffers(
                    f"`{cluster.directory}` already contains a cluster with different settings",
                    where=str(cluster.directory),
                    why=f"{flag} is {_as_typed(wanted)}, but the existing cluster uses {_as_typed(there)}",
                )
    if not has_quorum(cluster):
        raise errors.ClusterNotReady(
            "the cluster cannot start: too many members have lost their data",
            where=str(cluster.directory),
            next_step=next_command(cluster),
        )
    steps = ["start the stopped members, finish any interrupted steps and wait for each member to respond"]
    emptied = [member for member in cluster.members if member not in whole_members(cluster)]
    steps += [
        f"remove {member.name} from the member list, add it again as a learner, then promote it" for member in emptied
    ]
    return UpPlan(cluster, False, None, None, tuple(steps), ())


def _first_steps(cluster: LocalCluster) -> list[str]:
    steps = [f"make {cluster.directory}"]
    return [*steps, f"generate certificates in {cluster.pki}"] if cluster.is_tls else steps


def _as_typed(value: object) -> str:
    """Format a setting's value for an error message."""
    if value is None:
        return "none"
    return ("yes" if value else "no") if isinstance(value, bool) else str(value)


def _names(members: tuple[LocalMember, ...]) -> str:
    return ", ".join(member.name for member in members)


def _free_ports(count: int, chance: random.Random) -> list[int]:
    """Return `count` random free ports on 127.0.0.1."""
    found: list[int] = []
    with contextlib.ExitStack() as held:
        for _ in range(_PORT_ATTEMPTS):
            if len(found) == count:
                return found
            port = chance.choice(PORTS)
            probe = held.enter_context(socket.socket())
            with contextlib.suppress(OSError):
                probe.bind(("127.0.0.1", port))
                found.append(port)
    raise errors.HostRefused(
        "not enough free ports on 127.0.0.1 for the members",
        why=f"{_PORT_ATTEMPTS} ports were tried",
        next_step="free up some ports by stopping processes that use many of them (see `ss -ltnp`), then try again",
    )
