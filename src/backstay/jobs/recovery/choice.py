"""Selects the source for a recovery plan, based on the options of `backstay recover`.

This covers existing hosts, new hosts and restores that are performed by a Kubernetes distribution's own tools.
"""

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from pathlib import Path

from backstay import errors
from backstay.backups.companions.host_keys import HostKeys, read_host_keys
from backstay.backups.restore.drill_times import recall_times
from backstay.backups.restore.drilled_files import was_drilled
from backstay.durable import LocalDisk, scratch_directory
from backstay.durable.rename import move
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host import Host
from backstay.host.control_plane import is_locked
from backstay.host.discovery import EtcdHost, HostFiles, Installation, InstallationKind, discover
from backstay.host.manual import ManualHost
from backstay.host.member import hold_file
from backstay.jobs.recovery.own_backups import former_members, remembered_members
from backstay.jobs.recovery.sources import Found, RecoverySources
from backstay.kube.encryption.readability import check_running, check_store, newest_values
from backstay.recover import JoinFacts, RecoverOptions
from backstay.recover.bootstrap.facts import refuse_in_use
from backstay.recover.bootstrap.old_cluster import answers_at_once
from backstay.recover.earlier_recoveries import earlier_recoveries, expected_to_join, given_up_directories
from backstay.recover.host import new_host
from backstay.recover.host.changed_files import ChangedFiles
from backstay.recover.host.eligibility import refuse_unwritable
from backstay.recover.host.encryption_keys import (
    KeyPlan,
    beside_cluster,
    beside_each_other,
    beside_peers,
    key_names,
    plan_keys,
    stage_keys,
)
from backstay.recover.host.facts import HostFacts, files_of
from backstay.recover.host.kubernetes_release import release_notices
from backstay.recover.host.lockout import AskPki, PkiWish, earlier_lockout, find_lockout, kept_keys, replaced_keys
from backstay.recover.host.new_host import FilesOfNewHost
from backstay.recover.host.plan import HostPlan, PkiAction
from backstay.recover.host.saved_pki import SavedControlPlane
from backstay.recover.sources.candidate import Candidate, Kind
from backstay.recover.sources.choice import (
    NO_OTHER_HOSTS,
    Ask,
    CommandFor,
    OtherHostSources,
    SourceChoice,
    choose,
    command_on_this_host,
    find_best,
)
from backstay.recover.sources.comparison import SourceComparison
from backstay.recover.sources.directories import find_directories, kubeadm_backups
from backstay.recover.sources.member import LocalMember, local_member
from backstay.recover.sources.plain_companions import refuse_new_host
from backstay.recover.sources.reader import Reader, Reading, caught
from backstay.repository.points.companions import CompanionFile
from backstay.repository.points.selection import LATEST
from backstay.resolve.sources import Sources
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.sources.live import LiveSource
from backstay.telemetry import Progress, Reporter
from backstay.verdict.membership import name_of
from backstay.verdict.state import HERE

GatherHost = Callable[[FilesOfNewHost | None], HostFacts]
_INCOMPLETE = (
    "a control-plane file is missing from this backup; backstay will restore any missing manifest or key from the "
    "host's last complete backup, if one exists"
)


@dataclass(frozen=True, slots=True)
class SourceRequest:
    """The recovery source requested by the user. `text` is the value of `--from`, or "" to select the best source.
    `sources` contains the options for opening the source, including `--at` and the decryption keys.
    """

    text: str
    sources: Sources
    rolls_forward: bool = False
    ask: Ask = lambda sources: None
    ask_pki: AskPki = lambda doubt: PkiWish.NONE
    command_for: CommandFor = command_on_this_host
    elsewhere: OtherHostSources = NO_OTHER_HOSTS
    defers: bool = False
    """Whether reading the chosen backup may be postponed. Until the backup is read, an `UnreadBackup` takes its place."""
    keeps_served_data: bool = False
    """Whether to keep the local member's data exactly as clients last saw it, even if the member's WAL or a backup
    contradicts that data. See `Candidate.keeps_database`.
    """
    api_servers: Mapping[str, HostKeys] = field(default_factory=dict)
    """The encryption keys of the API servers on other hosts, by host name.

    When this host joins a cluster, these are the hosts that are already running. When `recover --hosts` previews a
    recovery, they are all hosts except new ones, because that command installs any missing keys itself.
    """


class SourceChooser(Closing):
    """Selects the source for one recovery. `close` deletes any downloaded data unless the recovery has taken ownership of it."""

    def __init__(
        self, request: SourceRequest, host: Host, clock: Clock, reporter: Reporter, progress: Progress
    ) -> None:
        self._request, self._host, self._clock, self._progress = request, host, clock, progress
        self._cleanup = ExitStack()
        self._search = self._cleanup.enter_context(RecoverySources(request.sources, host, clock, reporter, progress))
        self._named: Found | None = None

    def close(self) -> None:
        """Close the sources and remove the temporary files."""
        self._cleanup.close()

    def for_host(self, options: RecoverOptions, stopped: HostPlan | None, gather: GatherHost) -> RecoverOptions:
        """Return `options` updated with this host's details and the selected source. Raises the same errors as
        `gather_host` and `find_best`.
        """
        host, options = self._host, replace(options, unpacking=self._search.unpacking)
        files = files_of(host, stopped)
        found = discover(host.root, files=files)
        staged = self.stage(self.saved_files()) if new_host.is_new(found) else None
        if staged is not None:
            files, found = staged, discover(host.root, files=staged)
        facts = gather(staged)
        member = local_member(facts.etcd, found, files)
        assert member.files is not None
        api_servers = self._api_servers(facts, files, found)
        # The data must be read now to determine which encryption keys the API servers need.
        if any(keys.path for keys in api_servers.values()):
            self._request = replace(self._request, defers=False)
        comparison, reading, choice = self._choose(
            found,
            member,
            facts.etcd,
            _beside(facts),
            options,
            refuse_running=lambda: refuse_in_use(facts, host, self._clock),
        )
        if staged is not None and (restaged := self._stage_for(choice, staged)) is not None:
            files = staged = restaged
            found = discover(host.root, files=staged)
            facts = gather(staged)
            api_servers = self._api_servers(facts, files, found)
        options = replace(
            options,
            remembered_members=remembered_members(self._search.own_backups),
            former_members=former_members(self._search.own_backups) - expected_to_join(host, facts.etcd),
            drill_times=recall_times(self._search.state_directory, choice.facts.file_size),
            is_drilled=was_drilled(self._search.state_directory, choice.facts.sha256, options.program),
        )
        choice = replace(choice, notices=(*release_notices(reading, files, found), *choice.notices))
        if staged is None:
            options = self._with_lockout(options, reading, comparison, choice, files, facts.cluster_name)
        elif reading.candidate.is_incomplete:
            choice = replace(choice, notices=(_INCOMPLETE, *choice.notices))
        if HERE in api_servers and options.lockout.action(options.pki) is PkiAction.RESTORE:
            restored = read_host_keys(ChangedFiles(files, options.lockout.change.files), found)
            api_servers[HERE] = restored or api_servers[HERE]
        keys = self._plan_keys(api_servers, reading, choice)
        reader = comparison.reader
        fetched = choice.local.fetched
        reader.release(kept=fetched)
        lacks_keys = HERE in keys and bool(keys[HERE].text)
        if staged is not None or lacks_keys:
            fetched = fetched or reader.new_directory()
            choice = replace(choice, local=replace(choice.local, fetched=fetched))
            if staged is not None:
                move(staged.staged.root, fetched / new_host.FILES)
                files = staged = FilesOfNewHost(host.root, fetched / new_host.FILES, staged.relocation)
            if lacks_keys:
                keys[HERE] = stage_keys(keys[HERE], files, fetched / new_host.FILES, LocalDisk())
        facts = replace(facts, disk=host.disk(facts.data_directory))
        return replace(
            options, snapshot=choice.local.path, choice=choice, host_facts=facts, new_files=staged, keys=keys
        )

    def _api_servers(self, facts: HostFacts, files: HostFiles, found: EtcdHost) -> dict[str, HostKeys]:
        """Return the EncryptionConfiguration of each API server that has to read the recovered data."""
        api_servers = dict(self._request.api_servers)
        needs_own = isinstance(files, FilesOfNewHost) or not api_servers
        if facts.api_server_port and needs_own and (own := read_host_keys(files, found)):
            api_servers[HERE] = own
        return api_servers

    def _stage_for(self, choice: SourceChoice, staged: FilesOfNewHost) -> FilesOfNewHost | None:
        """Stage the control-plane files again, from the chosen backup, if the cluster has been reinstalled since that
        backup was taken. The files that are already staged come from the newest backup, so they would belong to the
        wrong installation. Return None if no new files were staged.
        """
        companions = caught(choice.companions)
        if isinstance(companions, errors.BackstayError) or choice.local.files is not None:
            return None
        saved = SavedControlPlane.of(companions).files
        is_reinstalled = bool(replaced_keys(saved, staged)) and not kept_keys(saved, staged)
        return self.stage(companions) if is_reinstalled else None

    def _with_lockout(
        self,
        options: RecoverOptions,
        reading: Reading,
        comparison: SourceComparison,
        choice: SourceChoice,
        files: HostFiles,
        name: str,
    ) -> RecoverOptions:
        """Compare the host's PKI keys with those in the backup, asking the operator which to use if necessary. Return
        `options` updated with the differences and the decision.
        """
        now = self._clock.now()
        lockout = options.lockout
        if not choice.local.reads_log_of(comparison.member.files):
            members = [member for member in choice.facts.members if name_of(member) not in options.gone]
            # With `--hosts`, the preview has already rejected any plan that omits a member, so no member can be absent.
            others = {name_of(member) for member in (*members, *comparison.member.members) if member.name}
            absent = [] if options.is_stopped_first else sorted(others.difference(options.gone, [name]))
            lockout = find_lockout(
                reading, comparison, self._host, files, now, name=name, members=members, absent_hosts=absent
            )
        if lockout.saved is None and not lockout.notices:
            lockout = earlier_lockout(self._host, files, now)
        wish = options.pki
        if lockout.action(wish) is PkiAction.ASK:
            wish = self._request.ask_pki(lockout.doubt)
        return replace(options, lockout=lockout, pki=wish)

    def _plan_keys(
        self, api_servers: Mapping[str, HostKeys], reading: Reading, choice: SourceChoice
    ) -> dict[str, KeyPlan]:
        """Determine the encryption keys that each API server needs to decrypt the data in the recovery source.

        If `api_servers` is empty, there is no configuration to check. For a recovery to older data, the result then
        contains only a notice that lists the keys with which that data is encrypted.
        """
        if reading.unread is not None or not (
            api_servers or (choice.why_incomplete and choice.facts.kubernetes_prefix)
        ):
            return {}
        self._progress.begin("checking encrypted values", None)
        check = partial(check_store, reading.store)
        if not api_servers:
            names = key_names(check(None).unreadable)
            notice = f"this data is encrypted with {names}; check that every API server is configured to decrypt it"
            return {HERE: KeyPlan(notices=(notice,))} if names else {}
        of_hosts = [keys.text for keys in api_servers.values()]
        plans = {
            keys: plan_keys(keys, check, chain(of_hosts, self._search.saved_keys(choice.companions)))
            for keys in set(api_servers.values())
        }
        return beside_each_other({name: plans[keys] for name, keys in api_servers.items()}, api_servers)

    def keys_to_join(self, facts: JoinFacts, stopped: HostPlan | None) -> tuple[KeyPlan, FilesOfNewHost | None]:
        """Return the encryption keys that this host's API server needs in the cluster it is joining, and all files to
        install for the join.
        """
        staged, credentials = facts.new_files, facts.etcd.credentials
        files = staged or files_of(self._host, stopped)
        found = discover(self._host.root, files=files)
        if facts.api_server_port is None or (own := read_host_keys(files, found)) is None:
            return KeyPlan(), staged

        def plan(cluster: LiveSource) -> KeyPlan:
            newest = newest_values(cluster, own.etcd_prefix)
            peers = [keys.text for keys in self._request.api_servers.values()]
            reading = plan_keys(
                own, partial(check_running, cluster, newest), chain(peers, self.saved_keys(found, facts.etcd))
            )
            return beside_peers(reading, own, peers) if peers else beside_cluster(reading, own, newest)

        options = ConnectionOptions.of([facts.url], staged.credentials(credentials) if staged else credentials)
        with LiveSource(Client(options, clock=self._clock)) as cluster:
            keys = caught(partial(plan, cluster))
        if isinstance(keys, errors.BackstayError):
            notice = f"cannot determine whether {own.path} decrypts that cluster's Secrets: {keys.what}"
            return KeyPlan(notices=(notice,) if own.path else ()), staged
        if not keys.text:
            return keys, staged
        staged = staged or FilesOfNewHost(self._host.root, self._new_directory(_beside(facts)) / new_host.FILES)
        return stage_keys(keys, files, staged.staged.root, LocalDisk()), staged

    def saved_keys(self, found: EtcdHost, etcd: Installation | None) -> Iterator[str]:
        """Yield the EncryptionConfigurations stored in the backups of `etcd`. The backups are read lazily."""
        self._search.recall(etcd)
        self._search.known(found, etcd.client_urls if etcd else (), None)
        yield from self._search.saved_keys()

    def compare(self, facts: HostFacts, stopped: HostPlan | None) -> SourceComparison:
        """Gather all recovery sources on this host, so that they can be compared with those of other hosts."""
        files = files_of(self._host, stopped)
        found = discover(self._host.root, files=files)
        return self._gather(found, local_member(facts.etcd, found, files), facts.etcd, _beside(facts))

    def for_distribution(self, options: RecoverOptions) -> RecoverOptions:
        """Choose the snapshot file or data directory to restore when the Kubernetes distribution performs the restore
        itself. Return a copy of `options` that specifies this source.
        """
        host, unpacking = self._host, self._search.unpacking
        options = replace(options, unpacking=unpacking)
        found = discover(host.root)
        member = local_member(found.chosen, found, HostFiles(host.root))
        _, _, choice = self._choose(found, member, found.chosen, self._request.sources.access.scratch(), options)
        local = choice.local
        if member.files is not None and local.is_within(member.files) and is_locked(member.files.database):
            raise errors.DirectoryInUse(
                "etcd is still running on this host and may modify files that the recovery needs",
                where=str(member.files.directory),
                why=f"the best recovery source uses this member's files: {choice.name}",
                next_step="if the cluster is healthy, there is nothing to recover; otherwise, stop etcd and rerun the command",
            )
        return replace(
            options,
            snapshot=choice.rolled_file or local.path,
            skip_hash_check=local.skip_hash_check,
            unpacking=replace(unpacking, log_of=lambda _: local.log),
            choice=choice,
        )

    def _choose(
        self,
        found: EtcdHost,
        member: LocalMember,
        etcd: Installation | None,
        beside: Path,
        options: RecoverOptions,
        refuse_running: Callable[[], None] = lambda: None,
    ) -> tuple[SourceComparison, Reading, SourceChoice]:
        """Gather all recovery sources and select one. `--from` and `--at` affect the selection, but the other sources
        are still gathered.

        A member's own files cannot be used as they are while etcd is running. If `--from` requests this and etcd will
        not be stopped first, the `refuse_running` callback is called so that the caller can reject the request.
        """
        comparison = self._gather(found, member, etcd, beside, skip_hash_check=options.skip_hash_check)
        reader, named = comparison.reader, self._named
        if named is None:
            reading = comparison.open(
                find_best(comparison, reader.candidates, self._request.ask, self._request.command_for)
            )
        else:
            is_own = member.files is not None and options.snapshot.resolve().is_relative_to(member.files.directory)
            if is_own and self._is_plain_path() and not options.is_stopped_first:
                refuse_running()
            reading = self._read_named(comparison, named)
        return (
            comparison,
            reading,
            choose(
                comparison,
                reading,
                is_named=named is not None,
                elsewhere=self._request.elsewhere,
                command_for=self._request.command_for,
            ),
        )

    def _gather(
        self,
        found: EtcdHost,
        member: LocalMember,
        etcd: Installation | None,
        beside: Path,
        *,
        skip_hash_check: bool = False,
    ) -> SourceComparison:
        search = self._search
        urls = etcd.client_urls if etcd is not None else ()
        search.recall(etcd)
        # Add the members recorded with this host's backups. If the disk was wiped, they may be the only record of the
        # other hosts.
        if member.members:
            former = former_members(search.own_backups)
            others = (other for other in remembered_members(search.own_backups) if other.name not in former)
            member = replace(member, members=(*member.members, *others))
        named = self._found(urls, skip_hash_check=skip_hash_check)
        taken = found.directories_of_others(etcd)
        earlier = self._host.former if isinstance(self._host, ManualHost) else ()
        if etcd is not None and etcd.kind in (InstallationKind.STATIC_POD, InstallationKind.KUBEADM_FILES):
            earlier = kubeadm_backups(self._host, search.silent)
        directories = find_directories(member.files, taken, search.silent, earlier) if member.files is not None else ()
        wanted = (*named.candidates, *named.others) if named is not None else ()
        candidates = _once_each([*wanted, *directories, *search.known(found, urls, member.files)], named)
        search.attach_fingerprints(candidates)
        given_up = given_up_directories(self._host)
        for directory in candidates:
            directory.is_last_resort |= directory.files is not None and directory.files.directory in given_up
            if etcd is not None and member.files is not None and directory.files == member.files:
                directory.is_served = is_locked(member.files.database) and answers_at_once(etcd, self._clock)
                directory.keeps_database = self._request.keeps_served_data
        reader = self._reader([*candidates, *search.vanished(candidates)], beside)
        return SourceComparison(
            reader, member, earlier_recoveries(self._host, etcd), search.max_key_loss, defers=self._request.defers
        )

    def _read_named(self, comparison: SourceComparison, named: Found) -> Reading:
        """Open the source that the user specified. Raises `RollForwardUnproven` or any error from reading the source."""
        reader, request, candidate = comparison.reader, self._request, named.candidates[0]
        if not named.is_exact:
            candidate = self._best_in_repository(comparison, named.candidates)
        if named.revision is not None:
            candidate = reader.rewind(candidate, named.revision)
        if candidate.kind is Kind.DIRECTORY:
            if not request.rolls_forward:
                reader.read_whole(candidate)
            comparison.add(other for other in reader.candidates if not other.is_last_resort)
            comparison.repair_values()
        elif request.rolls_forward:
            if request.sources.at not in ("", LATEST) and candidate.backup is not None:
                raise errors.Usage(
                    "--at and --roll-forward cannot be combined: --at selects an earlier point in time, whereas "
                    "--roll-forward replays all later writes",
                    next_step="remove one of the two options",
                )
            return reader.roll(candidate.backup or candidate)
        return comparison.open(candidate)

    def _best_in_repository(self, comparison: SourceComparison, candidates: Sequence[Candidate]) -> Candidate:
        """Select the best backup in the repository that the user specified, even if it belongs to another cluster or
        only contains an empty cluster.
        """
        as_on_new_host = SourceComparison(comparison.reader, LocalMember(), (), comparison.max_key_loss)
        for attempt in (comparison, as_on_new_host):
            with contextlib.suppress(errors.SourceNotFound):
                return find_best(attempt, candidates, self._request.ask, self._request.command_for)
        return next(candidate for candidate in candidates if candidate.kind is not Kind.LOCATION)

    def _is_plain_path(self) -> bool:
        """Check whether `--from` specifies a local file or directory that is used as is, without `--at` or `--roll-forward`."""
        request = self._request
        return (
            bool(request.text)
            and not (request.rolls_forward or request.sources.at)
            and self._search.is_local(request.text)
        )

    def _found(self, urls: Sequence[str], *, skip_hash_check: bool) -> Found | None:
        """Return the sources selected by `--from` and `--at`, or None if neither option was given."""
        if self._named is None and self._request.text:
            self._named = self._search.named(self._request.text, skip_hash_check=skip_hash_check)
        elif self._named is None and self._request.sources.at:
            self._named = self._search.at_time(urls)
        return self._named

    def _reader(self, candidates: Sequence[Candidate], beside: Path) -> Reader:
        return self._cleanup.enter_context(
            Reader(candidates, beside, self._search.unpacking, self._clock, self._progress)
        )

    def saved_files(self) -> Sequence[CompanionFile] | None:
        """Return the certificates and manifests stored in the backup, or None if there is no repository backup. May
        raise `CompanionsMissing`.
        """
        if self._request.text and not self._search.is_repository(self._request.text):
            refuse_new_host(Path(self._request.text))
            return None
        named = self._found((), skip_hash_check=False)
        candidates = named.candidates if named is not None else self._search.known(discover(self._host.root), (), None)
        backups = [candidate for candidate in candidates if candidate.kind is Kind.BACKUP or named is not None]
        backups.sort(key=lambda backup: backup.is_last_resort)
        return next(filter(None, (backup.companions() for backup in backups)), ()) if backups else None

    def stage(self, companions: Sequence[CompanionFile] | None) -> FilesOfNewHost | None:
        """Write the control-plane files from a backup to a staging directory on this new host. The recovery may later
        take ownership of the files, so that they are not deleted on `close`.
        """
        if companions is None:
            return None
        # If there are no files, the call below only reports that they are missing, so use a directory that does not
        # require root access.
        beside = _existing(self._host.path("/var/lib")) if companions else self._request.sources.access.scratch()
        scratch = self._new_directory(beside)
        return new_host.stage(companions, scratch, self._host, LocalDisk(), self._clock.now())

    def _new_directory(self, beside: Path) -> Path:
        refuse_unwritable(beside)
        directory = self._cleanup.enter_context(scratch_directory(beside, in_clear=True)) / "new-host"
        directory.mkdir(mode=0o700)
        return directory


def _once_each(candidates: Sequence[Candidate], named: Found | None) -> list[Candidate]:
    """Remove the discovered sources that duplicate the source that the user specified. If a duplicate is on hold, the
    user's source is treated as on hold too. If the user's source has no ID, it takes the duplicate's ID.
    """
    if named is None:
        return list(candidates)
    first: dict[object, Candidate] = {}
    for candidate in candidates:
        identity = (
            (candidate.id, candidate.kind, candidate.revision) if candidate.lineage else os.path.abspath(candidate.name)
        )
        equivalent = first.setdefault(identity, candidate)
        equivalent.id = equivalent.id or candidate.id
        equivalent.is_held |= candidate.is_held
    return list(first.values())


def _beside(facts: HostFacts) -> Path:
    if facts.etcd.kind is InstallationKind.STATEFULSET and not hold_file.is_held(facts.data_directory):
        return Path(tempfile.gettempdir())  # A PVC has little free space, and its etcd may still be running.
    return facts.data_directory if facts.is_mount_point else _existing(facts.data_directory.parent)


def _existing(directory: Path) -> Path:
    return next(path for path in (directory, *directory.parents) if file_status.is_dir(path))
