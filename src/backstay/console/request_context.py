"""One request for a page: the dataset, the moment that the visitor looks at, and links that keep both."""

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
"""The commands of `kube` that hide the values of Secrets."""


class RedirectRequired(Exception):
    """Raised to redirect the browser to `target`, for example to the same page with an absolute time in its address."""

    def __init__(self, target: str) -> None:
        super().__init__(target)
        self.target = target


class Moment(NamedTuple):
    """A moment that the visitor looks at. `at` is the value of `--at`, empty for a source that is not a repository.

    `revision` is 0 for the newest revision of the source or backup.
    """

    at: str = ""
    revision: int = 0
    backup: Backup | None = None
    archived_at: datetime | None = None
    """The time of a state from the change archive, if the archive records it."""

    @classmethod
    def of(cls, backup: Backup) -> Moment:
        """Return the moment at which `backup` was taken."""
        return cls(backup.at, 0, backup)

    @property
    def name(self) -> str:
        """The single value that selects this state, in `from` and `to` of an address or as --at."""
        if not self.revision:
            return self.at
        return f"{self.backup.id}@{self.revision}" if self.backup is not None else str(self.revision)

    @property
    def number(self) -> int:
        """The revision of this state; 0 if it is not known without opening the source."""
        if self.revision:
            return self.revision
        if named := _REVISION_IN_NAME.fullmatch(self.at):
            return int(named[2])
        return (self.backup.revision or 0) if self.backup is not None else 0

    @property
    def is_backup(self) -> bool:
        """Whether this is the state of `backup` itself, not a revision before or after it."""
        return self.backup is not None and self.number == (self.backup.revision or 0)

    @property
    def is_after_backup(self) -> bool:
        """Whether this state includes changes that are newer than `backup`."""
        return self.backup is not None and self.backup.revision is not None and self.number > self.backup.revision

    @property
    def is_running(self) -> bool:
        """Whether this is the present state of the running etcd, with which the visitor compares a backup or a file."""
        return self.at == LIVE

    @property
    def time(self) -> datetime | None:
        """When etcd was in this state; None if neither a backup nor the change archive records that."""
        return self.backup.time if self.backup is not None and self.is_backup else self.archived_at


class Visit:
    """A request in one dataset. `parts` is the rest of the path after the name of the dataset."""

    def __init__(
        self, site: Site, cache: StateCache, dataset: Dataset, parts: Sequence[str], query: Mapping[str, str]
    ) -> None:
        self.site, self.cache, self.dataset = site, cache, dataset
        self.parts, self.query = tuple(parts), query
        self._origin = ""
        self.is_cheap = False
        """Whether the shown state is so small that reading it again and again is no load for etcd."""
        self.remarks: tuple[str, ...] = ()  # problems that were found when the shown state was opened

    @property
    def origin(self) -> str:
        """Where the data comes from. Two consoles may show files with the same name."""
        dataset = self.dataset
        is_file = not (dataset.is_repository or dataset.is_live)
        return self._origin or (str(Path(dataset.source).absolute()) if is_file else dataset.source)

    def given(self, name: str) -> str:
        """A value of the query; empty if it is missing."""
        return self.query.get(name, "")

    def revision(self, name: str) -> int:
        """A revision in the query; 0 if it is missing. Raises `Usage`."""
        return self.number(name, "a revision")

    def number(self, name: str, what: str = "a number") -> int:
        """A whole number in the query; 0 if it is missing. Raises `Usage`, with `what` in its text."""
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
        """The moment of the query. Raises `RedirectRequired` for a relative time, a tag or an id."""
        return self.moment_of("at", self.revision("rev"))

    @cached_property
    def newest(self) -> Moment:
        """The newest saved state, which commands read without --at. Its omissions become remarks on the page."""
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
        """The latest backup, without the archived changes after it. Raises `PointNotFound`."""
        return Moment.of(self._require_backups()[-1])

    def remark(self, *sentences: str) -> None:
        """Add sentences to the top of the page, unless it already has them."""
        self.remarks = tuple(dict.fromkeys((*self.remarks, *sentences)))

    def moment_of(self, name: str, revision: int = 0) -> Moment:
        """Return the moment in the query value `name`, or the newest saved state. Raises `RedirectRequired` as `moment` does."""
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
        """Return the state with this permanent name, such as `ID` or `ID@REVISION`; None for any other value of --at."""
        if (backup := self.dataset.backup(name)) is not None:
            return Moment.of(backup)
        if live_revision(name) is not None:
            return Moment(name)
        found = _REVISION_IN_NAME.fullmatch(name)
        if found is None or (backup := self.dataset.backup(found[1])) is None:
            return None
        if found[3]:  # only the whole name identifies a branch of a forked archive
            return self._dated(Moment(f"{backup.id}@{found[2]}{found[3]}", 0, backup))
        return self._dated(Moment(backup.at, int(found[2]), backup))

    def moment_with(self, revision: int) -> Moment:
        """The first backup whose newest revision is `revision` or a later revision. For a file, the revision itself."""
        backups = self.site.backups(self.dataset)
        found = next(
            (backup for backup in backups if backup.revision is not None and backup.revision >= revision), None
        )
        return (
            Moment("", revision) if found is None else Moment(found.at, revision * (found.revision != revision), found)
        )

    def moment_holding(self, versions: Sequence[int], compacted: int, revision: int) -> Moment:
        """The moment at which the version of `revision` can be read. `versions` are the revisions of all versions, oldest first.

        etcd may have compacted this revision, although the version was still current later. So the moment is a whole backup, if
        there is one between this version and the next, or else a later revision.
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
        """The address of this page with other values in its query."""
        return address(self.dataset.name, *self.parts, **{**self.query, **changes})

    def link(self, *parts: str, **query: str | int | None) -> str:
        """The address of another page of the same dataset at the same moment."""
        moment = {"at": self.query.get("at"), "rev": self.query.get("rev")}
        return address(self.dataset.name, *parts, **{**moment, **query})

    def object(self, identity: Identity, **query: str | int | None) -> str:
        """The address of an object at the same moment."""
        names = [identity.namespace, identity.name] if identity.namespace else [identity.name]
        return self.link("object", identity.group_resource, *names, **query)

    def since(self, moment: Moment) -> str:
        """The address that compares a moment with the running etcd."""
        return address(self.dataset.name, "changes", **{"from": moment.name, "to": LIVE})

    def neighbours(self, revision: int) -> list[tuple[str, str]]:
        """Labels and addresses of the backups before and after the moment, or of the revisions of a file."""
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
        """Labels and addresses of this page in older backups: a day, a week and a month before the moment, and the first backup."""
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
        """The objects at `moment`, or else at the moment of this visit."""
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
        """Two states at once. Every page opens its states in the same order, so two pages never block each other for ever."""
        if second[:2] < first[:2]:
            with self.state(second) as later, self.state(first) as earlier:
                yield earlier, later
        else:
            with self.state(first) as earlier, self.state(second) as later:
                yield earlier, later

    def remembered[Result](
        self, state: State, compute: Callable[[], Result], *name: str, without: Sequence[str]
    ) -> Result:
        """The result of a long computation for this address. It does not depend on the values of the query in `without`."""
        target = self.here(**dict.fromkeys(without))
        return self.cache.remembered((*name, target, self.moment.name, state.version), compute)

    def shown(self, obj: KubernetesObject) -> KubernetesObject:
        """The object as pages may show it: without the values of a Secret, unless the user allowed them."""
        return obj if self.site.show_secrets else redact(obj)

    def command(self, *words: str, given: Sequence[str] = (), moment: Moment | None = None) -> Words:
        """A command about the source of this dataset at a moment. The word SOURCE stands for the source.

        `given` are arguments from the address, which follow the source. The command never reads them as options.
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
        """A command with the options that open this dataset, and with --show-secrets if the console runs with it."""
        cluster = (
            ("--cluster", self.dataset.cluster) if self.dataset.is_repository and len(self.site.datasets) > 1 else ()
        )
        hides = words[:1] == ("get",) or (words[0] == "kube" and words[1] in _HIDING)
        shown = ("--show-secrets",) if self.site.show_secrets and hides else ()
        # A visitor who can search the values of Secrets can guess them character by character.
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
        """A page of this dataset, with its navigation and the command that prints the same data."""
        return Page(
            template,
            {
                "visit": self, "title": title, "words": words, "current": current, "ruler": ruler,
                "place": self.dataset.name, "navigation": self._navigation(), **values,
            },
        )  # fmt: skip

    @property
    def permanent(self) -> str:
        """The address of this page with its moment, if the address of the request means the newest state; otherwise empty."""
        is_newest = self.dataset.is_repository and not (self.given("at") or self.given("from"))
        return self.here(at=self.moment.at, rev=self.moment.revision) if is_newest else ""

    def follows(self, page: str) -> bool:
        """Whether the page shows the present, so that the browser keeps it up to date. `page` is its name in the navigation."""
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
        """Add the time of a state from the change archive. A revision that only the running etcd contains has none."""
        if moment.is_after_backup:
            with suppress(errors.PointNotFound, errors.KeyUnavailable):
                name = (self.dataset.name, "state", moment.name)
                state = self.cache.remembered(name, lambda: self.site.saved_state(self.dataset, moment.name))
                return moment._replace(archived_at=self._moment_of_state(state).archived_at)
        return moment

    def _address_of(self, name: str, moment: Moment) -> str:
        """Return the address of this page with `moment` as the query value `name`."""
        if name == "at":
            return self.here(at=moment.at, rev=moment.revision)
        return self.here(**{name: moment.name})

    def _chosen(self, name: str, wanted: str) -> Moment:
        """Redirect to the permanent name of the state that `wanted`, such as a time, a tag or a revision, selects as --at."""
        try:
            state = self.site.saved_state(self.dataset, wanted)
        except errors.PointNotFound as problem:
            with self.site.repository(self.dataset) as repository:
                later = backup_after(read_catalogue(repository).of_cluster(self.dataset.cluster), wanted)
            following = None if later is None else self.dataset.backup(later.id)
            return self._in_history(name, wanted, Moment() if following is None else Moment.of(following), problem)
        moment = self._moment_of_state(state)
        if moment.backup is None:  # a redirect would lead back here
            return moment
        raise RedirectRequired(self._address_of(name, moment))

    def _in_history(self, name: str, wanted: str, moment: Moment, problem: errors.BackstayError | None) -> Moment:
        """Redirect to the revision that was current at the time `wanted`, or raise `problem` if the history lacks it."""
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
