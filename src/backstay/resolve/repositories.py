"""Opens a repository with the given identities, and compares it with the last state that this host remembers.

`BACKSTAY_IDENTITY` has the same values as --identity: a file, the identity itself, or `kms`. With `kms`, the key services among
the recipients of the repository decrypt it; their credentials come from the environment. `BACKSTAY_PASSPHRASE` is a passphrase.
`BACKSTAY_STATE_DIR` is the state directory; the default is /var/lib/backstay for root, and a directory in the home for other users.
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
    """The given identities, and the state directory."""

    identity_files: tuple[str, ...]
    passphrase: str
    state_directory: Path
    environment: Mapping[str, str]
    config: str = ""
    is_state_given: bool = False
    """Whether a flag or a variable set the state directory."""
    named: Named | None = None
    """The repository in the configuration, if the user gave its name."""
    given: tuple[SlotIdentity, ...] = ()
    """Identities that a program has already read. They replace all other identities."""
    upload: Rate | None = None
    download: Rate | None = None
    """The speed limits for all storages together; None means unlimited."""
    configuration: Configuration | None = None
    recovered_root: Path | None = None
    """The root of the host that `doctor` or `recover` works on."""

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
        """Read the arguments, completed by the environment and by the configuration that names the repository."""
        chosen = state_directory or environment.get("BACKSTAY_STATE_DIR") or ""
        state = Path(chosen) if chosen else usual_state_directory(environment, named.configuration if named else None)
        passphrase = environment.get("BACKSTAY_PASSPHRASE", "")
        access = cls(
            identity_files, passphrase, state, environment, config, is_state_given=bool(chosen), named=named,
            upload=_rate(limit_upload), download=_rate(limit_download),
        )  # fmt: skip
        return access if named is None else access.of(named.configuration)

    def of(self, configuration: Configuration) -> Access:
        """Complete the state directory and the limits from a configuration."""
        state = self.state_directory if self.is_state_given else usual_state_directory(self.environment, configuration)
        return replace(
            self,
            configuration=configuration,
            state_directory=state,
            upload=self.upload or _rate(configuration.limit_upload),
            download=self.download or _rate(configuration.limit_download),
        )

    def for_recovery(self, root: Path) -> Access:
        """The access on the host at `root`, with the settings of backstay that its units have, such as an identity."""
        access = replace(self, recovered_root=root)
        saved = with_saved_variables({}, access._variable_files())
        own = {name: text for name, text in saved.items() if name.startswith("BACKSTAY_") and "_SFTP_" not in name}
        return replace(access, environment={**own, **self.environment})

    @property
    def root(self) -> Path:
        """The root directory of the host."""
        return self.recovered_root or host_root(self.environment)

    def configuration_file(self) -> Path:
        """The path of backstay.toml. Raises `ConfigurationNotFound`."""
        return find(self.config, self.environment, Path())

    def find_configuration(self) -> Configuration | None:
        """The content of backstay.toml, for a command that also works without one, or with a mistake in it."""
        with suppress(errors.BackstayError, OSError):
            return self.configuration or load(self.configuration_file())
        return None

    def credentials(self, location: str | Location) -> Mapping[str, str]:
        """The environment, completed by the saved variables of the clusters that use this storage.

        Another storage gets them only in a recovery, which may lack backstay.toml. Those of maintenance need an identity.
        A repository's own variables, such as AWS_ACCESS_KEY_ID_FOR_FAR, take the place of the general ones.
        """
        variables = self._with_saved(location)
        if not any(OWN_VARIABLE in name for name in variables):
            return variables
        return for_storage(variables, self.storage_name(location))

    def storage_name(self, location: str | Location) -> str:
        """The name of the repository at `location` in backstay.toml; empty if it has none."""
        where = parse_location(location) if isinstance(location, str) else location
        configuration = self.find_configuration()
        entries = configuration.repositories.values() if configuration is not None else ()
        return next((entry.name for entry in entries if parse_location(entry.location) == where), "")

    def _with_saved(self, location: str | Location) -> Mapping[str, str]:
        if not (files := self.credential_files(location)):
            return self.environment
        return with_saved_variables(self.environment, files, is_configured=bool(self.storage_name(location)))

    def credential_files(self, location: str | Location) -> list[Path]:
        """The files from which `credentials` come."""
        if not (files := self._variable_files()):
            return []
        where = parse_location(location) if isinstance(location, str) else location
        names = deployments_using(configuration, where) if (configuration := self.find_configuration()) else []
        if self.is_given:
            names += [f"{name}-maintain" for name in names]
        own = [file for name in names for file in files if file.stem == name]
        return own or (files if self.recovered_root else [])

    def unit_environment(self, cluster: str) -> Mapping[str, str]:
        """The environment, completed by the variables that were saved for the units of `cluster`."""
        if not (files := self._variable_files()):
            return self.environment
        return with_saved_variables(self.environment, (file for file in files if file.stem == deployment_name(cluster)))

    def _variable_files(self) -> list[Path]:
        return sorted(file_status.glob(self.root / "etc/backstay", "*.env"), key=lambda file: len(file.name))

    @property
    def is_given(self) -> bool:
        """Whether the user gave an identity, a passphrase or key services."""
        return bool(self.identity_files or self.environment.get("BACKSTAY_IDENTITY") or self.passphrase or self.given)

    @property
    def personal_state(self) -> str:
        """The state directory if it is not the one that root uses; otherwise empty. The units of systemd run as root."""
        return "" if self.state_directory == machine.system_state() else os.path.abspath(self.state_directory)

    def identities(self) -> tuple[AgeIdentity, ...]:
        """The identities of the files and of the environment. Raises `IdentityInvalid`."""
        return tuple(identity for identities in self.identities_by_file().values() for identity in identities)

    def identities_by_file(self) -> dict[str, Sequence[AgeIdentity]]:
        """The identities under the name of their file or variable. Raises `IdentityInvalid`."""
        found: dict[str, Sequence[AgeIdentity]] = {
            name: () if is_ssh_key(text) else read_identities(text, name)  # an SSH key opens no repository
            for name, text in given_identities(self.identity_files, self.environment)
        }
        configured = self.named.entry.identity if self.named is not None else None
        # The configured file exists only on a few hosts. On the other hosts, commands show only what is not encrypted.
        if not any(found.values()) and configured is not None and os.path.exists(configured):
            found[str(configured)] = read_identities(read_identity(configured), str(configured))
        return found

    def kits(self) -> list[RecoveryKit]:
        """The recovery kits among the given identities."""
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
        """How to open a compressed or encrypted snapshot."""
        return unpacking_with(
            self.identity_files,
            self.environment,
            progress=progress,
            scratch=scratch,
            adopt_log=adopt_log,
            source_wal_dir=source_wal_dir,
        )

    def scratch(self, given: Path | None = None) -> Path:
        """The directory for temporary files: `given`, the configured one, or the usual one. A missing disk stops no backup."""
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
        """The key services of the repository at `location`."""
        return KeyServices(self._with_saved(location))

    @property
    def asks_services(self) -> bool:
        """Whether the user wants key services to decrypt backups, with the identity `kms`."""
        files = self.identity_files or (self.environment.get("BACKSTAY_IDENTITY", ""),)
        return IDENTITY_WORD in files


def _rate(kibibytes: int | None) -> Rate | None:
    """A limit in KiB per second, like in restic."""
    if kibibytes is None:
        return None
    return Rate(kibibytes << 10, SystemClock())


@contextmanager
def opened_store(
    location: str | Location, access: Access, retry_policy: RetryPolicy | None = None, *, read_only: bool = False
) -> Iterator[BlobStore]:
    """The store at `location`, with the credentials and speed limits of `access`. Calls to a remote store are repeated."""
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
    """Add to a refusal where the credentials came from: the shell and the units may have different ones.

    While a store is open, another one may be open too. Then `only_of` is the location whose refusals are meant.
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
    """The store into which a command puts backups, although it may be empty. Raises `StorageAbsent` if its disk is not mounted.

    `opened_repository` needs no such check, because an empty mount point has no repository.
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
    """The repository at `location`, opened with the given identities, or else with this host's own and the configured ones.

    Raises `RepositoryRolledBack` if this host remembers a newer state of the repository, or another repository in its place.

    `read_only` is for commands that only read, and for dry runs; `may_pin` lets them still reserve a backup. `cache` is a directory
    for blocks of a remote repository, which stay encrypted; it also enables the cache of last changes in the state directory.
    Commands that verify or write must not use a cache.

    With `accepts_remains`, the recovery kit as an identity opens a repository whose older files are gone
    (`backups.repair.recovery_kit`).
    With `reads_only_new`, the documents of a remote repository come from the state directory, unless a listing shows a change.
    `for_changes_of` names the cluster whose timer only adds a batch, every two minutes. That takes the same few requests in every
    repository: unchanged trust documents come from the state directory, and only this cluster's last manifest is looked for.
    Suggested commands call the repository by its `name` in the configuration, if it has one.
    A forwarding note is reported, unless the caller sets `reports_forwarding` to False and reports it later.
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
        if not access.is_given:  # with a key of the user, success must prove that this key opens the backup
            seen.lend_epochs(repository)
        if cache is not None and repository.is_sealed and parse_location(location).scheme != "file":
            # These objects never change, and each read checks their seal or signature.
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
            if reads_only_new:  # a faulty transfer must not stay in the cache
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
    """Add the advice for a destroyed repository to `problem`, if `store` is empty although this host has had backups in it."""
    if not isinstance(problem, errors.RepositoryMissing | errors.StorageAbsent):
        return
    if (lost := remembered_repository(location, store, access)) is not None:
        explain_lost_repository(problem, access.storage_name(location), lost)


def remembered_repository(location: str, store: BlobStore, access: Access) -> Repository | None:
    """Return the documents that this host has kept of the configured repository in `store`, if it has written backups there."""
    configuration, name = access.find_configuration(), access.storage_name(location)
    if configuration is None or not name:
        return None
    return lost_repository(access.of(configuration).state_directory, configuration, name, store.location)


@contextmanager
def _unchanged_from_cache(store: BlobStore, location: str, access: Access) -> Iterator[BlobStore]:
    """`store`, but a listed document of a remote storage is read again only if its size or its time has changed."""
    if parse_location(location).scheme == "file":
        yield store
        return
    directory = StateDirectory(access.state_directory).status_cache("trust")
    try:
        yield ListingCacheStore(store, directory)
    except errors.ChainBroken, errors.SignatureWrong, errors.ObjectDamaged:
        shutil.rmtree(directory, ignore_errors=True)  # a faulty transfer must not stay in the cache
        raise


def _known_as(name: str, location: str, access: Access) -> AbstractContextManager[None]:
    """While two repositories are open, an error may be about either, so advice names neither."""
    if access.named is not None and access.named.entry.location == location:
        name = name or access.named.entry.name
    name = name or location
    other = known_subjects().get("repository", name)
    return known(repository=other if other in (name, location) else "")


def _remains(store: BlobStore, access: Access) -> Repository | None:
    """What is left of a repository; None if it is whole, or if no recovery kit was given."""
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
        return None  # the usual way explains it
    if (found_id := repository_id(store)) is None:
        return None
    # The kit of a repository without encryption has only the root key.
    given = given_identities(access.identity_files, access.environment)
    identities = access.identities() if any(list(age_identities_in(text)) for _, text in given) else ()
    roots = [kit.root.public for kit in kits]
    return open_remains(store, found_id, roots, identities, state_at(access, found_id, store.location))


def explain_key(problem: errors.BackstayError, access: Access, *, has_read: bool, has_asked: bool) -> None:
    """Complete the error `KeyUnavailable` with what was tried; see `TriedKeys`."""
    configured = access.named.entry.identity if access.named is not None else None
    tried = TriedKeys(
        access.identity_files, access.environment, configured,
        is_given=access.is_given, has_passphrase=bool(access.passphrase), asks_services=access.asks_services,
        has_read=has_read, has_asked=has_asked,
    )  # fmt: skip
    explain_missing_key(problem, tried)


def asked_identities(access: Access, repository: Repository) -> tuple[SlotIdentity, ...]:
    """The identities that need the trust document: those from a passphrase, and the key services that are recipients."""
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
    """The passphrase, and without the quotes and the carriage return that `docker run --env-file` keeps."""
    plain = passphrase.rstrip("\r\n")
    if len(plain) > 1 and plain[0] == plain[-1] and plain[0] in "\"'":
        plain = plain[1:-1]
    return tuple(dict.fromkeys((passphrase, plain)))


def _require_known_to_kit(access: Access, repository: Repository) -> None:
    """Raise `RepositoryRolledBack` if a given kit has replaced another one, and no given kit has signed the repository.

    Somebody with the old kit can put the old trust documents back, and admit a host whose forged backups the new kit opens. A new
    machine remembers nothing, so only the kit can notice that.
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
    """`location` as it can be typed on any machine: an absolute path, or a bucket with its server."""
    where = parse_location(location)
    if where.scheme == "file":
        return os.path.abspath(where.path)
    variables = access.credentials(where)
    endpoint = variables.get("AWS_ENDPOINT_URL_S3") or variables.get("AWS_ENDPOINT_URL")
    if where.scheme != "s3" or "endpoint" in where.parameters or not endpoint:
        return location
    return f"{location}{'&' if where.parameters else '?'}endpoint={quote(endpoint, safe=':/')}"


def state_of(access: Access, repository: Repository, key: SigningKey | None = None) -> WriterState:
    """The state that this host keeps of the repository at its location. `key` signs if the state has no signing key."""
    return state_at(access, repository.id, repository.store.location, key)


def state_at(access: Access, repository_id: str, location: str, key: SigningKey | None = None) -> WriterState:
    """As `state_of`, for a repository that cannot be opened yet."""
    return WriterState(access.state_directory, repository_id, LocalDisk(), key).at(location)


def remember_trust(access: Access, repository: Repository) -> None:
    """Remember the new trust document, so that this host notices if somebody removes it.

    Ignores errors, because the trust has already changed.
    """
    with suppress(errors.BackstayError):
        state_of(access, repository).see_trust(open_repository(repository.store, ()))


def usual_state_directory(environment: Mapping[str, str], configuration: Configuration | None) -> Path:
    """The state directory in the configuration, or the default."""
    if configuration is not None and configuration.state_dir is not None:
        return configuration.state_dir
    return machine.state_directory(environment)
