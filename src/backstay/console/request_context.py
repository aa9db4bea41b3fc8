"""The context of one page request: the dataset, the selected point in time, and helpers for building links that preserve both."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from backstay import errors
from backstay.console.backup_list import Backup
from backstay.console.charts import Ruler
from backstay.console.responses import Page, Words
from backstay.console.site import LIVE, Dataset, Site
from backstay.console.source_cache import State, StateCache
from backstay.console.text_format import short_moment
from backstay.console.urls import address
from backstay.errors.suggest import advice
from backstay.kube.redaction import redact
from backstay.kube.values import Identity, KubernetesObject
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.resolve.point_in_time import backup_after, dated_revision, live_revision
from backstay.sources.repository.saved_state import SavedState

_FOLLOWED_KEYS = 10_000
_REVISION_IN_NAME = re.compile(r"([^@]+)@([0-9]{1,19})(\.[0-9a-f]{8})?")
_HIDING = frozenset(("get", "search", "history", "diff", "lost", "export"))
"""The `kube` subcommands that redact Secret values."""


class RedirectRequired(Exception):
    """Raised to redirect the browser to `target`, for example to the same page with an absolute time in its URL."""

    def __init__(self, target: str) -> None:
        super().__init__(target)
        self.target = target


class Moment(NamedTuple):
    """A point in time selected by the user.

    `at` is the value for `--at`. It is empty if the source is not a repository, and `LIVE` when the running etcd is
    being compared with another source. A `revision` of 0 means the latest revision, unless `at` names one.
    """

    at: str = ""
    revision: int = 0
    backup: Backup | None = None
    archived_at: datetime | None = None
    """The timestamp of a state in the change archive, if the archive records one."""

    @classmethod
    def of(cls, backup: Backup) -> Moment:
        """Return the moment at which `backup` was taken."""
        return cls(backup.at, 0, backup)

    @property
    def name(self) -> str:
        """The identifier of this state, as used for `--at` and for the `from` and `to` URL parameters."""
        if not self.revision:
            return self.at
        return f"{self.backup.id}@{self.revision}" if self.backup is not None else str(self.revision)

    @property
    def number(self) -> int:
        """The revision of this state, or 0 if it cannot be determined without opening the source."""
        if self.revision:
            return self.revision
        if named := _REVISION_IN_NAME.fullmatch(self.at):
            return int(named[2])
        return (self.backup.revision or 0) if self.backup is not None else 0

    @property
    def is_backup(self) -> bool:
        """Whether the selected revision is exactly the revision of `backup`, rather than an earlier or later one."""
        return self.backup is not None and self.number == (self.backup.revision or 0)

    @property
    def is_after_backup(self) -> bool:
        """Whether this state includes changes that are newer than `backup`."""
        return self.backup is not None and self.backup.revision is not None and self.number > self.backup.revision

    @property
    def is_running(self) -> bool:
        """Whether this is the current state of the running etcd, used for comparison with a backup or file."""
        return self.at == LIVE

    @property
    def time(self) -> datetime | None:
        """The time at which etcd was in this state, or None if neither a backup nor the change archive records it."""
        return self.backup.time if self.backup is not None and self.is_backup else self.archived_at


class Visit:
    """A page request for one dataset. `parts` contains the URL path segments after the dataset name."""

    def __init__(
        self, site: Site, cache: StateCache, dataset: Dataset, parts: Sequence[str], query: Mapping[str, str]
    ) -> None:
        self.site, self.cache, self.dataset = site, cache, dataset
        self.parts, self.query = tuple(parts), query
        self._origin = ""
        self.is_cheap = False
        """Whether the displayed state is small enough to be reloaded repeatedly without putting significant load on etcd."""
        self.remarks: tuple[str, ...] = ()  # Problems found while opening the displayed state.

    @property
    def origin(self) -> str:
        """A description of the data source. Files are given as absolute paths, because two consoles may show files with
        the same name.
        """
        dataset = self.dataset
        is_file = not (dataset.is_repository or dataset.is_live)
        return self._origin or (str(Path(dataset.source).absolute()) if is_file else dataset.source)

    def given(self, name: str) -> str:
        """Return a query parameter, or an empty string if it is missing."""
        return self.query.get(name, "")

    def revision(self, name: str) -> int:
        """Parse a query parameter as a revision. Return 0 if it is missing, and raise `Usage` if it is invalid."""
        return self.number(name, "a revision")

    def number(self, name: str, what: str = "a number") -> int:
        """Parse a query parameter as an integer. Return 0 if it is missing, and raise `Usage` if it is invalid. `what`
        describes the expected value in the error message.
        """
        text = self.given(name)
        if text and not (text.isascii() and text.isdigit() and len(text) < 20):
            raise errors.Usage(
                f"`{text}` is not {what}",
                where=name,
                next_step=f"set `{name}=` in the URL to an integer",
            )
        return int(text or 0)

    @cached_property
    def moment(self) -> Moment:
        """The point in time selected by the query. Raises `RedirectRequired` to turn a value such as a relative time or
        a tag into a permanent URL.
        """
        return self.moment_of("at", self.revision("rev"))

    @cached_property
    def newest(self) -> Moment:
        """The newest restore point, which commands use when `--at` is not given. A warning is added to the page if the
        restore point may be missing recent changes.
        """
        if not self.dataset.is_repository:
            return Moment()
        self._require_backups()
        state = self.site.newest(self.dataset)
        for omission in state.omissions:
            reason = omission.reason.replace("add --identity", "restart the console with --identity")
            self.remark(f"The latest saved changes may be missing: {reason}.")
        return self._moment_of_state(state)

    @property
    def latest_backup(self) -> Moment:
        """The latest backup, excluding any changes archived after it. Raises `PointNotFound` if there are no backups."""
        return Moment.of(self._require_backups()[-1])

    def remark(self, *sentences: str) -> None:
        """Add messages to the top of the page, skipping duplicates."""
        self.remarks = tuple(dict.fromkeys((*self.remarks, *sentences)))

    def moment_of(self, name: str, revision: int = 0) -> Moment:
        """Return the point in time given by the query parameter `name`, defaulting to the latest saved state.

        A value such as a relative time or a tag normally raises `RedirectRequired` to send the browser to the permanent
        URL.
        """
        wanted = self.given(name)
        if wanted == LIVE and name in ("from", "to"):
            return Moment() if self.dataset.is_live else Moment(LIVE)
        if not self.dataset.is_repository:
            if name != "at":
                return Moment("", self.revision(name))
            if wanted.isdigit():
                raise RedirectRequired(self.here(**{name: None, "rev": wanted}))
            if wanted:
                return self._in_history(name, wanted, Moment(), None)
            return Moment("", revision)
        self._require_backups()
        moment = self.named(wanted) if wanted else self.newest
        if moment is None:
            return self._chosen(name, wanted)
        if revision and moment.backup is not None:
            return self._dated(Moment(moment.backup.at, revision, moment.backup))
        return moment

    def named(self, name: str) -> Moment | None:
        """Resolve an `--at` value that always refers to the same point in time, such as `ID` or `ID@REVISION`. Return
        None for any other form of value.
        """
        if (backup := self.dataset.backup(name)) is not None:
            return Moment.of(backup)
        if live_revision(name) is not None:
            return Moment(name)
        found = _REVISION_IN_NAME.fullmatch(name)
        if found is None or (backup := self.dataset.backup(found[1])) is None:
            return None
        if found[3]:  # The full name is needed to identify a branch of a forked change archive.
            return self._dated(Moment(f"{backup.id}@{found[2]}{found[3]}", 0, backup))
        return self._dated(Moment(backup.at, int(found[2]), backup))

    def moment_with(self, revision: int) -> Moment:
        """Return a point in time for viewing `revision`, based on the first backup taken at or after that revision. If
        there is no such backup, for example because the source is a file, the result specifies only the revision.
        """
        backups = self.site.backups(self.dataset)
        found = next(
            (backup for backup in backups if backup.revision is not None and backup.revision >= revision), None
        )
        return (
            Moment("", revision) if found is None else Moment(found.at, revision * (found.revision != revision), found)
        )

    def moment_holding(self, versions: Sequence[int], compacted: int, revision: int) -> Moment:
        """Return a restore point at which a particular version of a key can be read. `revision` is the revision that
        wrote this version, and `versions` lists the revisions of all versions of the key, oldest first.

        etcd may have compacted `revision` while this version was still current, so reading at exactly that revision can
        fail. This method therefore prefers a backup that was taken while the version was current, and may otherwise use
        a later revision.
        """
        if not self.dataset.is_repository:
            return Moment("", max(revision, compacted))
        last = next((version - 1 for version in versions if version > revision), None)
        backups = self.site.backups(self.dataset)
        later = [backup for backup in backups if backup.revision is not None and backup.revision >= revision]
        whole = next((backup for backup in later if last is None or (backup.revision or 0) <= last), None)
        if whole is not None:
            return Moment(whole.at, 0, whole)
        return Moment(later[0].at, last or revision, later[0]) if later else Moment("", revision)

    def here(self, **changes: str | int | None) -> str:
        """Return the URL of the current page with the given query parameters changed."""
        return address(self.dataset.name, *self.parts, **{**self.query, **changes})

    def link(self, *parts: str, **query: str | int | None) -> str:
        """Return the URL of another page for the same dataset and point in time."""
        moment = {"at": self.query.get("at"), "rev": self.query.get("rev")}
        return address(self.dataset.name, *parts, **{**moment, **query})

    def object(self, identity: Identity, **query: str | int | None) -> str:
        """Return the URL of an object's page at the same point in time as this page."""
        names = [identity.namespace, identity.name] if identity.namespace else [identity.name]
        return self.link("object", identity.group_resource, *names, **query)

    def since(self, moment: Moment) -> str:
        """Return the URL that compares `moment` with the running etcd."""
        return address(self.dataset.name, "changes", **{"from": moment.name, "to": LIVE})

    def neighbours(self, revision: int) -> list[tuple[str, str]]:
        """Return the labels and URLs of the previous and next backups, or of the previous and next revisions for a file."""
        moment = self.moment
        if moment.backup is None:
            steps = [("← previous write", revision - 1)] if revision > 1 else []
            steps += [("next write →", revision + 1)] if moment.revision else []
            written = address(self.dataset.name, "changes", **{"from": revision - 1, "to": revision})
            links = [(label, self.here(rev=number)) for label, number in steps]
            return [*links, ("changes in this write", written)] if revision > 1 else links
        backups = self.site.backups(self.dataset)
        index = next((number for number, backup in enumerate(backups) if backup.id == moment.backup.id), 0)
        shown = moment.backup
        before = [shown] if moment.is_after_backup else backups[max(0, index - 1) : index]
        after = backups[index + 1 : index + 2] if moment.is_backup or moment.is_after_backup else [shown]
        found = [(f"← {short_moment(backup.time, shown.time)}", backup) for backup in before]
        found += [(f"{short_moment(backup.time, shown.time)} →", backup) for backup in after]
        links = [(label, self.here(at=backup.at, rev=None)) for label, backup in found]
        newest = self.dataset.newest
        if not after and (newest is None or newest.revision != moment.number):
            links.append(("latest saved state →", self.here(at=None, rev=None)))
        return links

    def earlier(self) -> list[tuple[str, str]]:
        """Return labels and URLs for viewing this page in older backups: one day, one week and one month earlier, and
        the oldest backup.
        """
        shown = self.moment.backup
        if shown is None:
            return []
        older = [backup for backup in self.site.backups(self.dataset) if backup.time < shown.time]
        wanted = [shown.time - timedelta(days=days) for days in (1, 7, 30)]
        found = [next((backup for backup in reversed(older) if backup.time <= time), None) for time in wanted]
        chosen = dict.fromkeys(backup for backup in (*found, *older[:1]) if backup is not None)
        return [
            (short_moment(backup.time, shown.time), self.here(at=backup.at, rev=None, deleted=None))
            for backup in chosen
        ]

    @contextmanager
    def state(self, moment: Moment | None = None) -> Iterator[State]:
        """Open the state at `moment`, which defaults to the point in time of this request."""
        at, revision = (moment or self.moment)[:2]
        if at == LIVE:
            with self.cache.state(self.site.running(self.dataset)) as state:
                self._origin = f"{self.origin} and {state.objects.source.describe()}"
                yield state
            return
        with self.cache.state(self.dataset, at, revision) as state:
            source = state.objects.source
            self.remark(*(finding.sentence for finding in source.findings))
            if (live := state.live) is not None:
                hidden = self.cache.remembered((self.dataset.name, "v2"), live.keys_of_version_2)
                if hidden is not None:
                    self.remark(hidden.sentence)
                self._origin = source.describe()
                self.is_cheap = state.key_count <= _FOLLOWED_KEYS
            yield state

    @contextmanager
    def states(self, first: Moment, second: Moment) -> Iterator[tuple[State, State]]:
        """Open two states at once. States are always opened in the same order so that concurrent requests cannot deadlock."""
        if second[:2] < first[:2]:
            with self.state(second) as later, self.state(first) as earlier:
                yield earlier, later
        else:
            with self.state(first) as earlier, self.state(second) as later:
                yield earlier, later

    def remembered[Result](
        self, state: State, compute: Callable[[], Result], *name: str, without: Sequence[str]
    ) -> Result:
        """Cache the result of an expensive computation for the current URL. The query parameters in `without` are
        excluded from the cache key.
        """
        target = self.here(**dict.fromkeys(without))
        return self.cache.remembered((*name, target, self.moment.name, state.version), compute)

    def shown(self, obj: KubernetesObject) -> KubernetesObject:
        """Return the object for display, with Secret values redacted unless the user chose to show them."""
        return obj if self.site.show_secrets else redact(obj)

    def command(self, *words: str, given: Sequence[str] = (), moment: Moment | None = None) -> Words:
        """Build a CLI command that reads this dataset at a point in time. The placeholder `SOURCE` in `words` is
        replaced with the data source.

        `given` contains positional arguments taken from the URL. They are placed after the source and are never parsed
        as options.
        """
        at, revision = (self.moment if moment is None else moment)[:2]
        index = words.index("SOURCE")
        before = (*words[:index], self.dataset.source_of(at))
        after = list(words[index + 1 :])
        if at:
            after += ["--at", f"{self._id(at)}@{revision}" if revision else at]
        elif revision:
            after += ["--revision", str(revision)]
        if any(argument.startswith("-") for argument in given):
            return (*self.complete((*before, *after)), "--", *given)
        return self.complete((*before, *given, *after))

    def complete(self, words: Words) -> Words:
        """Append the options that a command needs to open this dataset. `--show-secrets` is added if the console was
        started with it and the command supports that option.
        """
        cluster = (
            ("--cluster", self.dataset.cluster) if self.dataset.is_repository and len(self.site.datasets) > 1 else ()
        )
        hides = words[:1] == ("get",) or (words[0] == "kube" and words[1] in _HIDING)
        shown = ("--show-secrets",) if self.site.show_secrets and hides else ()
        # Exclude Secrets from searches while their values are hidden. Otherwise, a user could guess a value one
        # character at a time.
        skipped = ("--skip-secrets",) if words[:2] == ("kube", "search") and not self.site.show_secrets else ()
        return (*words, *cluster, *self.dataset.options.of(words), *shown, *skipped)

    def page(
        self,
        template: str,
        title: str,
        *,
        words: Words = (),
        current: str = "",
        ruler: Ruler | None = None,
        **values: Any,
    ) -> Page:
        """Build a page for this dataset, with its navigation links and the equivalent CLI command."""
        return Page(
            template,
            {
                "visit": self, "title": title, "words": words, "current": current, "ruler": ruler,
                "place": self.dataset.name, "navigation": self._navigation(), **values,
            },
        )  # fmt: skip

    @property
    def permanent(self) -> str:
        """A permalink that pins this page to the state that it currently shows. Empty unless the page shows a
        repository and the URL does not specify a point in time.
        """
        is_newest = self.dataset.is_repository and not (self.given("at") or self.given("from"))
        return self.here(at=self.moment.at, rev=self.moment.revision) if is_newest else ""

    def follows(self, page: str) -> bool:
        """Check whether the browser should refresh the page automatically because it shows current data. `page` is the
        page's name in the navigation.
        """
        if self.dataset.is_live:
            return page == "members" or (page in ("objects", "keys") and not self.given("rev") and self.is_cheap)
        return self.dataset.is_repository and not self.parts

    def _navigation(self) -> list[tuple[str, str, str]]:
        names = [
            *([("", "Backups")] if self.dataset.is_repository else []),
            *([("objects", "Objects")] if self.dataset.has_objects else []),
            ("keys", "Keys"),
            ("changes", "Changes"),
            ("size", "Size"),
            *([("members", "Members")] if self.dataset.is_live else []),
        ]
        return [(name, label, self.link(name) if name else address(self.dataset.name)) for name, label in names]

    def _id(self, at: str) -> str:
        backup = self.dataset.backup(at)
        return at if backup is None else backup.id

    def _require_backups(self) -> Sequence[Backup]:
        if backups := self.site.backups(self.dataset):
            return backups
        raise errors.PointNotFound(
            "the repository does not contain any backups yet",
            where=self.dataset.source,
            next_step=advice("take the first backup with `backstay backup REPO`"),
        )

    def _moment_of_state(self, state: SavedState) -> Moment:
        backup = self.dataset.backup(state.backup)
        if backup is not None and state.at == state.backup:
            return Moment.of(backup)
        time = state.time if state.is_archived else None
        if backup is None or "." in state.at:
            return Moment(state.at, 0, backup, time)
        return Moment(backup.at, state.revision, backup, time)

    def _dated(self, moment: Moment) -> Moment:
        """Add the timestamp from the change archive to `moment`. A revision that exists only in the running etcd has no
        timestamp.
        """
        if moment.is_after_backup:
            with suppress(errors.PointNotFound, errors.KeyUnavailable):
                name = (self.dataset.name, "state", moment.name)
                state = self.cache.remembered(name, lambda: self.site.saved_state(self.dataset, moment.name))
                return moment._replace(archived_at=self._moment_of_state(state).archived_at)
        return moment

    def _address_of(self, name: str, moment: Moment) -> str:
        """Return the URL of the current page with the query parameter `name` set to `moment`."""
        if name == "at":
            return self.here(at=moment.at, rev=moment.revision)
        return self.here(**{name: moment.name})

    def _chosen(self, name: str, wanted: str) -> Moment:
        """Resolve an `--at` value such as a time, tag or revision, and normally redirect to the state's permanent URL."""
        try:
            state = self.site.saved_state(self.dataset, wanted)
        except errors.PointNotFound as problem:
            with self.site.repository(self.dataset) as repository:
                later = backup_after(read_catalogue(repository).of_cluster(self.dataset.cluster), wanted)
            following = None if later is None else self.dataset.backup(later.id)
            return self._in_history(name, wanted, Moment() if following is None else Moment.of(following), problem)
        moment = self._moment_of_state(state)
        if moment.backup is None:  # Redirecting here would cause a loop.
            return moment
        raise RedirectRequired(self._address_of(name, moment))

    def _in_history(self, name: str, wanted: str, moment: Moment, problem: errors.BackstayError | None) -> Moment:
        """Redirect the browser to the revision that was current at the time `wanted`.

        If etcd's revision history does not cover that time, raise the error passed as `problem`, which defaults to
        `PointNotFound`.
        """
        if problem is not None and moment.backup is None:
            raise problem
        with self.state(moment) as state:
            revision = dated_revision(state.objects, wanted, self.site.clock.now())
        if revision is None:
            raise problem or errors.PointNotFound(
                f"no revision of `{self.dataset.name}` was found for the time `{wanted}`",
                next_step="go back to the previous page and select a revision on the timeline at the top",
            )
        raise RedirectRequired(self._address_of(name, moment._replace(revision=revision)))
