"""Options for commands that operate on a repository, and the `RepositoryCall` that those commands receive.

    @repository_command(examples="backstay tidy REPO", changes=True)
    def tidy(call: RepositoryCall) -> None:
        with call.opened() as repository: ...

Each of these decorators passes one argument to the command function:

* `@at_option`: `at` specifies the backup to use. It is resolved by `repository.points.selection`.
* `@cluster_option`: `cluster` is the cluster name, or is empty to select all clusters.
* `@kits_option`: `root_key` lists the recovery kit files, which `RepositoryCall.change_trust` needs.
* `@repository_options`: `access` holds the settings for opening a repository. Use it for commands that also accept
  other kinds of source.
"""

import functools
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.command_groups import Command, command_of
from backstay.cli.context import Call, with_call
from backstay.cli.grammar import Option, SwitchOption
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.shared import Format
from backstay.cli.output.reporter import Reporting
from backstay.resolve.repositories import Access, opened_repository, remember_trust, state_of
from backstay.resolve.repository_names import look_up
from backstay.runtime import file_status
lazy from backstay.backups.all_copies.repository_place import RepositoryPlace
lazy from backstay.backups.create.host_state import WriterState
lazy from backstay.blobs.location import parse_location
lazy from backstay.cli.options.backup_arguments import (
    IMPLIED_SOURCE,
    CopiesArgument,
    RepositoryArgument,
    implied_repository,
)
lazy from backstay.config.model import Form
lazy from backstay.jobs.backup.all_copies import AllCopies
lazy from backstay.repository.object_names import DESCRIPTION
lazy from backstay.repository.repository import Repository
lazy from backstay.resolve.change_lock import opened_for_change
lazy from backstay.resolve.copy_choice import CopyChoice, choose_copy
lazy from backstay.resolve.kits import KitFile, Kits
lazy from backstay.text.plural import enumerated

KEYS = "Keys and state"
NETWORK = "Network"


class RepositoryCall(Call):
    """The context of a command that operates on the repository at `location`. `access` provides the private keys and
    this host's local state.
    """

    def __init__(
        self,
        repository: str,
        access: Access,
        reporting: Reporting,
        output: Format = Format.TABLE,
        dry_run: bool | None = None,
        yes: bool = False,
    ) -> None:
        super().__init__(reporting, output, dry_run, yes)
        self.location = repository
        self.access = access

    @property
    def name(self) -> str:
        """The repository's name in backstay.toml, or its location if it was not specified by name."""
        return self.location if self.access.named is None else self.access.named.entry.name

    def opened(self, *, writes: bool = False, accepts_remains: bool = False) -> AbstractContextManager[Repository]:
        """Open the repository for this command.

        Commands that modify the repository have a --dry-run option, and get write access unless that option is used.
        Other commands get read-only access by default, and must set `writes` if they store their result in the
        repository.
        """
        if self.is_change and not accepts_remains:
            return self._opened_for_change()
        return opened_repository(
            self.location,
            self.access,
            self.reporting,
            read_only=not (self.is_change or writes),
            accepts_remains=accepts_remains,
        )

    @contextmanager
    def _opened_for_change(self) -> Iterator[Repository]:
        with opened_for_change(self.location, self.access, self.reporting) as (repository, access):
            if access is not self.access and access.named is not None:
                self.access = access
                self.location = access.named.entry.location
            yield repository

    def turn_to_best_copy(self, at: str, cluster: str) -> CopyChoice | None:
        """If the user did not specify a repository, switch to the configured repository that has the best restore point
        for `at`.
        """
        default = self.access.named
        if default is None or not implied_repository():
            return None
        choice = choose_copy(default, self.access, cluster, at, self.reporting)
        entry = default.configuration.repositories[choice.best.name]
        self.access = replace(self.access, named=replace(default, entry=entry))
        self.location = entry.location
        click.get_current_context().meta[IMPLIED_SOURCE] = entry.name
        return choice

    def all_copies(self, cluster: str = "") -> AllCopies:
        """Return the backup destination that the user specified, or otherwise the destinations in use in backstay.toml.
        They are writable only if the command makes changes and this is not a dry run.
        """
        return AllCopies(self.location, self.access, self.reporting, cluster=cluster, may_write=self.is_change)

    def change_trust[Result](
        self, kit_files: Sequence[Path], work: Callable[[RepositoryPlace, KitFile], Result], copies: AllCopies
    ) -> dict[str, Result]:
        """Call `work` for each repository with its recovery kit, and return the results by repository name. The kit's
        private keys are also made available for decrypting backups.
        """
        kits = Kits(kit_files)

        def with_kit(place: RepositoryPlace) -> Result:
            kit = kits.of(place.repository, "" if self.location else place.name)
            place.repository.add_identities(kit.keys.identities)
            try:
                return work(place, kit)
            finally:
                if self.is_change:
                    remember_trust(copies.access_to(place.name), place.repository)

        return copies.run_in_repositories(with_kit)

    def note_other_copies(self) -> None:
        """Remind the user that the command did not change the other repositories in backstay.toml. This is used when
        access is revoked in only one repository.
        """
        if (named := self.access.named) is None:
            return
        entries = named.configuration.repositories.values()
        others = [entry.name for entry in entries if entry.name != self.name and entry.form is not Form.PLAIN]
        if others:
            self.reporting.note(
                f"this command applies only to repository {self.name}; to also apply it to {enumerated(others)}, omit "
                "the repository name"
            )

    def warn_of_wrong_keys(self, repository: Repository) -> None:
        """Warn if none of the given private keys matches a recipient of `repository`. This is used by commands that can
        continue without a key.
        """
        given = self.access.identities_by_file()
        public = {identity.public for identities in given.values() for identity in identities}
        if (
            public
            and repository.is_sealed
            and public.isdisjoint(recipient.public for recipient in repository.trust.recipients)
        ):
            self.reporting.warn(
                f"wrong key: none of the private keys in {', '.join(given)} belong to a recipient of this repository"
            )

    def state(self, repository: Repository) -> WriterState:
        """Return this host's local state for the repository, including its signing keys."""
        return state_of(self.access, repository)


def repository_command(
    *, examples: str, changes: bool = False, asks: bool = False, reads_backup: bool = False
) -> Callable[[CommandBody], Command]:
    """Return a decorator that defines a command that operates on a repository, similar to `own_command`. The decorated
    function receives a `RepositoryCall` as its first parameter, `call`.

    The command gets REPO as its first argument, unless the function already declares a `repository` argument. The user
    can omit REPO if `reads_backup` is set, or if the command is read-only and has no other arguments. A repository from
    backstay.toml is then used.
    """

    def decorate(function: CommandBody) -> Command:
        given = getattr(function, "__click_params__", [])
        arguments = [parameter.name for parameter in given if isinstance(parameter, click.Argument)]
        if reads_backup or not (changes or arguments):
            has_at = any("--at" in parameter.opts for parameter in given)
            metavar = "[REPO] [ID]" if has_at else "[REPO]"
            function = attach(
                function, [RepositoryArgument(["repository"], metavar=metavar, takes_first=not reads_backup)]
            )
        elif "repository" not in arguments:
            function = attach(function, [click.Argument(["repository"], metavar="REPO")])
        function = with_call(function, RepositoryCall, changes=changes, asks=asks)
        return command_of(Command, examples=examples)(repository_options(function))

    return decorate


at_option = click.option(
    "--at",
    default="latest",
    show_default=True,
    metavar="BACKUP",
    help="The backup to use: `latest`, a tag, a backup ID, a revision, before-delete:KEY, or a time such as "
    "`yesterday` or `2h` (two hours ago).",
)
kits_option = click.option(
    "--root-key",
    type=click.Path(path_type=Path),
    required=True,
    multiple=True,
    metavar="FILE",
    help="The recovery kit, or a file containing its root key. Repeat the option if the repositories have different kits.",
)
cluster_option = click.option("--cluster", default="", metavar="NAME", help="Use only backups of this cluster.")


def limit_parameters() -> list[click.Parameter]:
    """Return the bandwidth limit options, which have the same names as in restic."""
    add = functools.partial(Option, type=click.IntRange(min=1), metavar="KIB", section=NETWORK)
    return [
        add(["--limit-upload"], help="Limit the upload rate, in KiB per second."),
        add(["--limit-download"], help="Limit the download rate, in KiB per second."),
    ]


def repository_options(function: CommandBody) -> CommandBody:
    """Add the options for opening a repository. The command receives an `access` argument, and its `repository`
    argument is resolved to a location.
    """

    parameters = [
        Option(["--identity", "-i"], multiple=True, metavar="FILE", section=KEYS,
               help="A private key (identity) file for decrypting backups; may be repeated. Use `-` to read the key "
               "from standard input or a prompt, or `kms` to decrypt with Vault or AWS KMS."),
        SwitchOption(["--passphrase"], default=False, section=KEYS, help="Prompt for a passphrase that decrypts backups."),
        Option(["--state-dir"], metavar="DIR", section=KEYS, help="The directory for this host's signing keys and state."),
        *limit_parameters(),
        Option(["--config"], default="", metavar="FILE", section=KEYS, help="The path of the configuration file (backstay.toml)."),
    ]  # fmt: skip
    return attach(function, parameters, Family("access", given_access), Family("repository", _location))


def given_access(
    *,
    identity: tuple[str, ...],
    passphrase: bool,
    state_dir: str | None,
    config: str,
    limit_upload: int | None,
    limit_download: int | None,
    repository: str | None = None,
) -> Access:
    """Build an `Access` from the command-line options. `repository` may be a location or a name in backstay.toml."""
    environment = invocation.current().environment
    access = Access.from_arguments(
        identity,
        environment,
        state_directory=state_dir or "",
        config=config,
        named=look_up(repository or "", config, environment, Path(), accepts_plain=_works_on_copies()),
        limit_upload=limit_upload,
        limit_download=limit_download,
    )
    if not passphrase or access.passphrase:
        return access
    if repository or not _works_on_copies():
        _require_use_of_passphrase(named.entry.location if (named := access.named) is not None else repository or "")
    if not sys.stdin.isatty():
        raise errors.Usage("cannot prompt for the passphrase because no terminal is available", where="--passphrase",
                                 next_step="set the passphrase in the BACKSTAY_PASSPHRASE environment variable")  # fmt: skip
    return replace(access, passphrase=click.prompt("Passphrase", hide_input=True, err=True))


def _works_on_copies() -> bool:
    ctx = click.get_current_context(silent=True)
    return ctx is not None and any(isinstance(parameter, CopiesArgument) for parameter in ctx.command.params)


def _require_use_of_passphrase(location: str) -> None:
    """Validate the repository location before prompting for a passphrase, so that the user does not type it in vain."""
    parsed, is_new = parse_location(location), click.get_current_context().info_name == "init"
    if parsed.scheme != "file":
        return
    is_there = file_status.is_file(Path(parsed.path) / DESCRIPTION)
    if is_new and is_there:
        raise errors.RepositoryExists(f"a repository already exists at `{location}`", where=location)
    if not is_new and not file_status.is_dir(Path(parsed.path)):
        raise errors.StorageAbsent(f"the directory `{location}` does not exist", where=location)


def _location(*, access: Access, repository: str | None = None) -> str | None:
    """Return the repository's location, looking it up in the configuration if the user specified a name."""
    return access.named.entry.location if access.named is not None else repository
