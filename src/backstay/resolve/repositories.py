"""Open a repository with the given identities and check it against the state that this host last saw.

The following environment variables are used:

* `BACKSTAY_IDENTITY` is an alternative to `--identity`: a file, the private key itself or `kms`. With `kms`, the
  repository is decrypted by the key management services among its recipients, using credentials from the environment.
* `BACKSTAY_PASSPHRASE` is a passphrase.
* `BACKSTAY_STATE_DIR` is the state directory. It defaults to /var/lib/backstay for root and to a location in the home
  directory for other users.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path
lazy import random
lazy import shutil
lazy from urllib.parse import quote

from backstay import errors
from backstay.durable.state_directory import StateDirectory
from backstay.errors.known_values import known, known_subjects
from backstay.resolve.forwarding import report_forwarding
from backstay.resolve.identities import given_identities, read_identity, readable_by_others, unpacking_with
from backstay.resolve.repository_names import Named
from backstay.runtime import file_status, machine
from backstay.runtime.clock import SystemClock
from backstay.runtime.variables import OWN_VARIABLE
lazy from backstay.backups.create.host_state import WriterState
lazy from backstay.backups.deploy.deployment import deployment_name
lazy from backstay.backups.repair.documents import repository_id
lazy from backstay.backups.repair.recovery_kit import open_remains
lazy from backstay.blobs import BlobStore, open_store, parse_location
lazy from backstay.blobs.location import Location
lazy from backstay.blobs.wrappers.cache import CachingStore, ListingCacheStore
lazy from backstay.blobs.wrappers.rate_limit import LimitedStore, Rate
lazy from backstay.blobs.wrappers.read_only import ReadOnlyStore
lazy from backstay.blobs.wrappers.request_log import with_request_log
lazy from backstay.blobs.wrappers.retry import RetryingStore, RetryPolicy
lazy from backstay.config.model import Configuration
lazy from backstay.config.parser import load
lazy from backstay.config.search_path import find
lazy from backstay.crypto.identity_files import is_ssh_key
lazy from backstay.crypto.key_services import IDENTITY_WORD, KeyServices
lazy from backstay.crypto.key_slots import AgeIdentity, SlotIdentity, read_identities
lazy from backstay.crypto.pasted_keys import age_identities_in
lazy from backstay.crypto.recovery_kit import RecoveryKit, kits_in
lazy from backstay.crypto.signatures import SigningKey
lazy from backstay.durable import LocalDisk, scratch_place
lazy from backstay.durable.mounts import require_mounted
lazy from backstay.durable.unsupported_operations import warn
lazy from backstay.repository import object_names
lazy from backstay.repository.damage_reports import DamageReports
lazy from backstay.repository.lineage.catalogue import BROKEN, read_catalogue
lazy from backstay.repository.object_names import RUNS
lazy from backstay.repository.repository import Repository, open_repository
lazy from backstay.repository.retention.pins import explaining_sweeps
lazy from backstay.resolve.hints import (
    TriedKeys,
    explain_location,
    explain_missing_key,
    explain_signing_key,
    name_repositories_in_bucket,
)
lazy from backstay.resolve.host_root import host_root
lazy from backstay.resolve.lost_repository import explain_lost_repository, lost_repository
lazy from backstay.resolve.saved_credentials import (
    CREDENTIALS,
    deployments_using,
    describe_origin,
    for_storage,
    own_variable,
    with_saved_variables,
)
lazy from backstay.snapshot.opened import Unpacking
lazy from backstay.telemetry import Progress, Reporter

_CHECKED = "checked-manifests"


@dataclass(frozen=True, slots=True)
class Access:
    """The identities, state directory and other settings used to access repositories."""

    identity_files: tuple[str, ...]
    passphrase: str
    state_directory: Path
    environment: Mapping[str, str]
    config: str = ""
    is_state_given: bool = False
    """Whether the state directory was set by a flag or an environment variable."""
    named: Named | None = None
    """The repository's configuration entry, if the user specified it by name."""
    given: tuple[SlotIdentity, ...] = ()
    """Identities that the caller has already loaded. They are used instead of those from key files and `BACKSTAY_IDENTITY`."""
    upload: Rate | None = None
    download: Rate | None = None
    """The combined bandwidth limits for all storage backends. None means unlimited."""
    configuration: Configuration | None = None
    recovered_root: Path | None = None
    """The root directory of the host on which `doctor` or `recover` operates."""

    @classmethod
    def from_arguments(
        cls,
        identity_files: tuple[str, ...],
        environment: Mapping[str, str],
        *,
        state_directory: str = "",
        config: str = "",
        named: Named | None = None,
        limit_upload: int | None = None,
        limit_download: int | None = None,
    ) -> Access:
        """Create an `Access` from command-line arguments, with defaults from the environment and the repository's
        configuration.
        """
        chosen = state_directory or environment.get("BACKSTAY_STATE_DIR") or ""
        state = Path(chosen) if chosen else usual_state_directory(environment, named.configuration if named else None)
        passphrase = environment.get("BACKSTAY_PASSPHRASE", "")
        access = cls(
            identity_files, passphrase, state, environment, config, is_state_given=bool(chosen), named=named,
            upload=_rate(limit_upload), download=_rate(limit_download),
        )  # fmt: skip
        return access if named is None else access.of(named.configuration)

    def of(self, configuration: Configuration) -> Access:
        """Return a copy with the state directory and bandwidth limits filled in from `configuration`."""
        state = self.state_directory if self.is_state_given else usual_state_directory(self.environment, configuration)
        return replace(
            self,
            configuration=configuration,
            state_directory=state,
            upload=self.upload or _rate(configuration.limit_upload),
            download=self.download or _rate(configuration.limit_download),
        )

    def for_recovery(self, root: Path) -> Access:
        """Return a copy of these settings for recovering the host at `root`.

        The copy includes the `BACKSTAY_*` environment variables saved for the host's systemd units, such as the one
        that specifies a private key. The SFTP variables are excluded.
        """
        access = replace(self, recovered_root=root)
        saved = with_saved_variables({}, access._variable_files())
        own = {name: text for name, text in saved.items() if name.startswith("BACKSTAY_") and "_SFTP_" not in name}
        return replace(access, environment={**own, **self.environment})

    @property
    def root(self) -> Path:
        """The root directory of the host."""
        return self.recovered_root or host_root(self.environment)

    def configuration_file(self) -> Path:
        """Return the path of backstay.toml. Raises `ConfigurationNotFound`."""
        return find(self.config, self.environment, Path())

    def find_configuration(self) -> Configuration | None:
        """Load backstay.toml, or return None if it is missing or invalid. This is for commands that can run without a
        configuration.
        """
        with suppress(errors.BackstayError, OSError):
            return self.configuration or load(self.configuration_file())
        return None

    def credentials(self, location: str | Location) -> Mapping[str, str]:
        """Return the environment variables for accessing a storage location.

        The current environment is supplemented with the saved variables of the clusters that use this location, or the
        same bucket or server. Their maintenance credentials are included only if the user gave an identity or a
        passphrase.

        If no cluster uses the location, saved variables are normally not added. During a recovery, all of them are
        added, because backstay.toml may be missing.

        Per-repository variables, such as `AWS_ACCESS_KEY_ID_FOR_FAR`, override the general ones.
        """
        variables = self._with_saved(location)
        if not any(OWN_VARIABLE in name for name in variables):
            return variables
        return for_storage(variables, self.storage_name(location))

    def storage_name(self, location: str | Location) -> str:
        """Return the name that backstay.toml gives the repository at `location`, or an empty string if there is none."""
        where = parse_location(location) if isinstance(location, str) else location
        configuration = self.find_configuration()
        entries = configuration.repositories.values() if configuration is not None else ()
        return next((entry.name for entry in entries if parse_location(entry.location) == where), "")

    def _with_saved(self, location: str | Location) -> Mapping[str, str]:
        if not (files := self.credential_files(location)):
            return self.environment
        return with_saved_variables(self.environment, files, is_configured=bool(self.storage_name(location)))

    def credential_files(self, location: str | Location) -> list[Path]:
        """Return the environment files from which `credentials` reads saved variables."""
        if not (files := self._variable_files()):
            return []
        where = parse_location(location) if isinstance(location, str) else location
        names = deployments_using(configuration, where) if (configuration := self.find_configuration()) else []
        if self.is_given:
            names += [f"{name}-maintain" for name in names]
        own = [file for name in names for file in files if file.stem == name]
        return own or (files if self.recovered_root else [])

    def unit_environment(self, cluster: str) -> Mapping[str, str]:
        """Return the environment, supplemented with the variables saved for the systemd units of `cluster`."""
        if not (files := self._variable_files()):
            return self.environment
        return with_saved_variables(self.environment, (file for file in files if file.stem == deployment_name(cluster)))

    def _variable_files(self) -> list[Path]:
        return sorted(file_status.glob(self.root / "etc/backstay", "*.env"), key=lambda file: len(file.name))

    @property
    def is_given(self) -> bool:
        """Whether the user specified an identity, a passphrase or key management services."""
        return bool(self.identity_files or self.environment.get("BACKSTAY_IDENTITY") or self.passphrase or self.given)

    @property
    def personal_state(self) -> str:
        """The path of the user's own state directory, or an empty string if the user shares root's state directory with
        the systemd units.
        """
        return "" if self.state_directory == machine.system_state() else os.path.abspath(self.state_directory)

    def identities(self) -> tuple[AgeIdentity, ...]:
        """Return the identities from the key files and the environment. Raises `IdentityInvalid`."""
        return tuple(identity for identities in self.identities_by_file().values() for identity in identities)

    def identities_by_file(self) -> dict[str, Sequence[AgeIdentity]]:
        """Return the identities, indexed by the name of their file or environment variable. Raises `IdentityInvalid`."""
        found: dict[str, Sequence[AgeIdentity]] = {
            name: () if is_ssh_key(text) else read_identities(text, name)  # SSH keys cannot decrypt a repository.
            for name, text in given_identities(self.identity_files, self.environment)
        }
        configured = self.named.entry.identity if self.named is not None else None
        # The configured identity file exists on only some hosts. On the others, commands show only unencrypted
        # information.
        if not any(found.values()) and configured is not None and os.path.exists(configured):
            found[str(configured)] = read_identities(read_identity(configured), str(configured))
        return found

    def kits(self) -> list[RecoveryKit]:
        """Return the recovery kits among the specified identities."""
        if self.given or not self.is_given:
            return []
        return [kit for _, text in given_identities(self.identity_files, self.environment) for kit in kits_in(text)]

    def unpacking(
        self,
        progress: Progress | None = None,
        scratch: Path | None = None,
        *,
        adopt_log: bool = False,
        source_wal_dir: Path | None = None,
    ) -> Unpacking:
        """Return the settings for opening a compressed or encrypted snapshot."""
        return unpacking_with(
            self.identity_files,
            self.environment,
            progress=progress,
            scratch=scratch,
            adopt_log=adopt_log,
            source_wal_dir=source_wal_dir,
        )

    def scratch(self, given: Path | None = None) -> Path:
        """Return the directory for temporary files: `given`, the configured directory or the default.

        If the configured directory is unavailable, the default is used so that a missing disk does not prevent a
        backup.
        """
        if given is not None:
            return given
        configuration = self.find_configuration()
        if configuration is None or configuration.scratch_dir is None:
            return scratch_place(self.environment)
        if os.path.isdir(configuration.scratch_dir) and os.access(configuration.scratch_dir, os.W_OK):
            return configuration.scratch_dir
        usual = scratch_place(self.environment)
        warn(
            f"cannot write to `{configuration.scratch_dir}` (`scratch_dir` in backstay.toml), so `{usual}` is used "
            "instead. Create or mount the configured directory, then redeploy"
        )
        return usual

    def services(self, location: str) -> KeyServices:
        """Return the key management services for the repository at `location`."""
        return KeyServices(self._with_saved(location))

    @property
    def asks_services(self) -> bool:
        """Whether the user specified the identity `kms` to decrypt backups with key management services."""
        files = self.identity_files or (self.environment.get("BACKSTAY_IDENTITY", ""),)
        return IDENTITY_WORD in files


def _rate(kibibytes: int | None) -> Rate | None:
    """Convert a bandwidth limit in KiB per second, the unit that restic uses, to a `Rate`."""
    if kibibytes is None:
        return None
    return Rate(kibibytes << 10, SystemClock())


@contextmanager
def opened_store(
    location: str | Location, access: Access, retry_policy: RetryPolicy | None = None, *, read_only: bool = False
) -> Iterator[BlobStore]:
    """Open the storage at `location` with the credentials and bandwidth limits from `access`. Failed requests to remote
    storage are retried.
    """
    where = parse_location(location) if isinstance(location, str) else location
    with _naming_origin(where, access):
        opened = open_store(where, access.credentials(where))
    with _naming_origin(where, access, opened.location), closing(with_request_log(opened)) as store:
        if access.upload is not None or access.download is not None:
            store = LimitedStore(store, upload=access.upload, download=access.download)
        if where.scheme != "file":
            store = RetryingStore(store, SystemClock(), random.Random(), retry_policy or RetryPolicy())
        yield ReadOnlyStore(store) if read_only else store


@contextmanager
def _naming_origin(where: Location, access: Access, only_of: str = "") -> Iterator[None]:
    """Extend access-denied errors to state where the credentials came from. This is useful because the shell and the
    systemd units may use different credentials.

    Several storage locations can be open at once. Pass `only_of` to extend only the errors from one location.
    """
    try:
        yield
    except errors.StorageDenied as problem:
        names = CREDENTIALS.get(where.scheme, ())
        own = [own_variable(name, access.storage_name(where)) for name in names]
        files = access.credential_files(where)
        origin = describe_origin(own, access.environment, files) or describe_origin(names, access.environment, files)
        if origin and only_of in problem.where:
            problem.what += f" ({origin})"
        raise


def opened_destination(
    location: str, access: Access, retry_policy: RetryPolicy | None = None
) -> AbstractContextManager[BlobStore]:
    """Open a possibly empty storage location for writing backups. Raises `StorageAbsent` if its disk is not mounted.

    `opened_repository` does not need this check because an empty mount point does not contain a repository.
    """
    if (where := parse_location(location)).scheme == "file":
        require_mounted(where.path)
    return opened_store(location, access, retry_policy)


@contextmanager
def opened_repository(
    location: str,
    access: Access,
    reporter: Reporter,
    retry_policy: RetryPolicy | None = None,
    *,
    read_only: bool = False,
    may_pin: bool = False,
    cache: Path | None = None,
    accepts_remains: bool = False,
    reads_only_new: bool = False,
    name: str = "",
    for_changes_of: str = "",
    reports_forwarding: bool = True,
) -> Iterator[Repository]:
    """Open the repository at `location`. It is decrypted with the private keys that the user specified, or else with
    this host's own keys and the configured ones.

    Raises `RepositoryRolledBack` if this host has seen a newer state of the repository, or has recorded a different
    root key for it.

    * `read_only` is for read-only commands and dry runs. With `may_pin`, they can still protect a backup from pruning
      while they read it.
    * `cache` is a directory for encrypted blocks of a remote repository. It also enables the cache of recent changes in
      the state directory. Commands that verify or write must not use a cache.
    * `accepts_remains` allows a recovery kit, passed as an identity, to open a repository whose older files have been
      deleted (`backups.repair.recovery_kit`).
    * `reads_only_new` uses the cached metadata of a remote repository, unless a listing shows that it has changed.
    * `for_changes_of` is the cluster name for a timer run that only archives changes. These runs occur every two
      minutes, so their number of requests must stay small and constant. They use the cached lists of trusted keys if
      those are unchanged, and look up only this cluster's last manifest.
    * `name` is the repository's configured name, if any, for use in suggested commands.
    * `reports_forwarding` enables the warning that the repository has been moved. Set it to False if the caller reports
      this later.
    """
    with _known_as(name, location, access), opened_store(location, access, retry_policy) as writable:
        store = ReadOnlyStore(writable) if read_only else writable
        services = access.services(location)
        for file in readable_by_others(access.identity_files):
            reporter.warn(
                f"the private key in `{file}` is readable by all users on this host; set the file permissions to 0600"
            )
        if accepts_remains and (remains := _remains(store, access)) is not None:
            for doubt in remains.unchecked:
                reporter.warn(doubt)
            report_forwarding(remains)
            yield remains
            return
        identities = access.given or access.identities()
        try:
            with _unchanged_from_cache(store, location, access) if for_changes_of else nullcontext(store) as source:
                repository = open_repository(source, identities, services=services)
            repository.store = repository.pin_store = store
        except errors.BackstayError as problem:
            explain_location(problem, location, may_be_new=not (read_only or reads_only_new or name or access.named))
            name_repositories_in_bucket(problem, location, access.credentials(location))
            explain_loss(problem, location, store, access)
            raise
        if not repository.is_sealed:
            reporter.warn(
                "this repository is NOT encrypted: anyone who can read the storage can read the backups, which may "
                "contain Secrets in plain text"
            )
        if reports_forwarding and not for_changes_of:
            report_forwarding(repository)
        seen = state_of(access, repository)
        seen.require_seen(repository, seen.lineage(for_changes_of) if for_changes_of else "")
        seen.see_new_root(repository)
        _require_known_to_kit(access, repository)
        more = asked_identities(access, repository)
        if more:
            repository.add_identities(more)
        repository.warn = reporter.warn
        if may_pin:
            repository.pin_store = writable
        # Do not use the host's keys if the user supplied a key, so that success shows that the user's key can decrypt
        # the backup.
        if not access.is_given:
            seen.lend_epochs(repository)
        if cache is not None and repository.is_sealed and parse_location(location).scheme != "file":
            # These objects are safe to cache because they are immutable and are authenticated on every read.
            repository.store = CachingStore(store, cache, (object_names.RUNS, object_names.MANIFESTS))
        if repository.is_sealed and (cache is not None or for_changes_of):
            repository.changes_cache = StateDirectory(access.state_directory).changes_cache(repository.id)
        documents = StateDirectory(access.state_directory).status_cache(repository.id)
        if reads_only_new and parse_location(location).scheme != "file":
            with suppress(OSError):
                access.state_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            repository.store = ListingCacheStore(store, documents, uncached=() if repository.is_sealed else (RUNS,))
        repository.damage_reports = DamageReports(writable if may_pin else store, seen.directory)
        checked = seen.directory / _CHECKED
        repository.checked.load(checked)
        try:
            with explaining_sweeps(repository):
                yield repository
            repository.checked.save(checked)
            if repository.has_used_identity and (may_pin or not read_only):
                seen.note_key_use(SystemClock().now())
        except errors.ChainBroken, errors.SignatureWrong, errors.ObjectDamaged:
            if reads_only_new:  # Discard the cache in case it contains a corrupt download.
                shutil.rmtree(documents, ignore_errors=True)
            raise
        except errors.SigningKeyInvalid as problem:
            if not access.is_state_given:
                explain_signing_key(problem, repository.id, str(machine.system_state()), access.environment)
            raise
        except errors.KeyUnavailable as problem:
            explain_key(problem, access, has_read=bool(identities), has_asked=bool(more))
            raise


def explain_loss(problem: errors.BackstayError, location: str, store: BlobStore, access: Access) -> None:
    """Add advice on recreating a destroyed repository to `problem`. This applies if `store` is empty although this host
    has stored backups in it.
    """
    if not isinstance(problem, errors.RepositoryMissing | errors.StorageAbsent):
        return
    if (lost := remembered_repository(location, store, access)) is not None:
        explain_lost_repository(problem, access.storage_name(location), lost)


def remembered_repository(location: str, store: BlobStore, access: Access) -> Repository | None:
    """Open the repository that `store` is configured to contain, using this host's cached copy of its metadata. Return
    None if this host has not written backups there.
    """
    configuration, name = access.find_configuration(), access.storage_name(location)
    if configuration is None or not name:
        return None
    return lost_repository(access.of(configuration).state_directory, configuration, name, store.location)


@contextmanager
def _unchanged_from_cache(store: BlobStore, location: str, access: Access) -> Iterator[BlobStore]:
    """Wrap remote storage in a cache that re-reads a listed document only if its size or modification time has changed."""
    if parse_location(location).scheme == "file":
        yield store
        return
    directory = StateDirectory(access.state_directory).status_cache("trust")
    try:
        yield ListingCacheStore(store, directory)
    except errors.ChainBroken, errors.SignatureWrong, errors.ObjectDamaged:
        shutil.rmtree(directory, ignore_errors=True)  # Discard the cache in case it contains a corrupt download.
        raise


def _known_as(name: str, location: str, access: Access) -> AbstractContextManager[None]:
    """Set the repository name that appears in suggested commands. If two repositories are open, an error could refer to
    either of them, so neither name is used.
    """
    if access.named is not None and access.named.entry.location == location:
        name = name or access.named.entry.name
    name = name or location
    other = known_subjects().get("repository", name)
    return known(repository=other if other in (name, location) else "")


def _remains(store: BlobStore, access: Access) -> Repository | None:
    """Open a partially deleted or corrupt repository with a recovery kit. Return None if it is intact or no kit was given."""
    kits = access.kits()
    if not kits:
        return None
    try:
        damage = read_catalogue(open_repository(store, ())).damage
        if not any(isinstance(problem, BROKEN) for problem in damage):
            return None
    except (errors.ObjectMissing, *BROKEN):
        pass
    except errors.BackstayError:
        return None  # The normal code path will report this error.
    if (found_id := repository_id(store)) is None:
        return None
    # The recovery kit of an unencrypted repository contains only the root key.
    given = given_identities(access.identity_files, access.environment)
    identities = access.identities() if any(list(age_identities_in(text)) for _, text in given) else ()
    roots = [kit.root.public for kit in kits]
    return open_remains(store, found_id, roots, identities, state_at(access, found_id, store.location))


def explain_key(problem: errors.BackstayError, access: Access, *, has_read: bool, has_asked: bool) -> None:
    """Add details about the keys that were tried to a `KeyUnavailable` error (see `TriedKeys`)."""
    configured = access.named.entry.identity if access.named is not None else None
    tried = TriedKeys(
        access.identity_files, access.environment, configured,
        is_given=access.is_given, has_passphrase=bool(access.passphrase), asks_services=access.asks_services,
        has_read=has_read, has_asked=has_asked,
    )  # fmt: skip
    explain_missing_key(problem, tried)


def asked_identities(access: Access, repository: Repository) -> tuple[SlotIdentity, ...]:
    """Return the decryption keys that are derived from a passphrase or held by a key management service. They are
    available only after the repository has been opened, because its list of recipients defines them.
    """
    recipients = repository.trust.recipients
    found: list[SlotIdentity] = []
    if access.passphrase:
        rules = [recipient.passphrase for recipient in recipients if recipient.passphrase is not None]
        found += [rule.identity(text) for rule in rules for text in _spellings(access.passphrase)]
    if access.asks_services:
        found += [
            repository.services.service(recipient.type, recipient.public)
            for recipient in recipients
            if recipient.is_service
        ]
    return tuple(found)


def _spellings(passphrase: str) -> tuple[str, ...]:
    """Return the passphrase both as given and without the quotes and carriage return that `docker run --env-file` preserves."""
    plain = passphrase.rstrip("\r\n")
    if len(plain) > 1 and plain[0] == plain[-1] and plain[0] in "\"'":
        plain = plain[1:-1]
    return tuple(dict.fromkeys((passphrase, plain)))


def _require_known_to_kit(access: Access, repository: Repository) -> None:
    """Raise `RepositoryRolledBack` if the user supplied a replacement recovery kit but none of the supplied kits has
    signed the repository.

    This detects a rollback of the repository's list of trusted keys. An attacker who has the old kit can restore the
    old list, authorise a host and forge backups that the new kit can decrypt. A new machine has no saved state to
    compare with, so only the kit can reveal the attack.
    """
    kits = access.kits()
    if any(kit.is_replacement for kit in kits) and not any(repository.is_signed_by(kit.root.public) for kit in kits):
        raise errors.RepositoryRolledBack(
            "this repository does not recognise the specified recovery kit",
            where=repository.store.location,
            why="either this is a different repository, or it was not updated when the recovery kit was replaced, or "
            "its list of trusted hosts was rolled back. If the list was rolled back, the repository may contain "
            "forged backups",
            next_step="use another repository. If this repository was unavailable when the recovery kit was "
            "replaced, repeat the command that replaced the kit",
        )


def full_location(location: str, access: Access) -> str:
    """Return `location` for use on any machine: an absolute path, or a URL with any S3 endpoint from the environment added."""
    where = parse_location(location)
    if where.scheme == "file":
        return os.path.abspath(where.path)
    variables = access.credentials(where)
    endpoint = variables.get("AWS_ENDPOINT_URL_S3") or variables.get("AWS_ENDPOINT_URL")
    if where.scheme != "s3" or "endpoint" in where.parameters or not endpoint:
        return location
    return f"{location}{'&' if where.parameters else '?'}endpoint={quote(endpoint, safe=':/')}"


def state_of(access: Access, repository: Repository, key: SigningKey | None = None) -> WriterState:
    """Return this host's saved state for an open repository. `key` is the signing key to use if the saved state does
    not include one.
    """
    return state_at(access, repository.id, repository.store.location, key)


def state_at(access: Access, repository_id: str, location: str, key: SigningKey | None = None) -> WriterState:
    """Return this host's saved state for a repository that cannot be opened yet. For an open repository, use `state_of`."""
    return WriterState(access.state_directory, repository_id, LocalDisk(), key).at(location)


def remember_trust(access: Access, repository: Repository) -> None:
    """Record the new trust document in this host's state so that its removal can be detected.

    Errors are ignored because the new document has already been stored.
    """
    with suppress(errors.BackstayError):
        state_of(access, repository).see_trust(open_repository(repository.store, ()))


def usual_state_directory(environment: Mapping[str, str], configuration: Configuration | None) -> Path:
    """Return the configured state directory, or the default."""
    if configuration is not None and configuration.state_dir is not None:
        return configuration.state_dir
    return machine.state_directory(environment)
