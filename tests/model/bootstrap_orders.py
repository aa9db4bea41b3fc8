"""All orders of events in which hosts found a cluster after a disaster: a search that asks the rule of the product.

    search(hosts=3)          every state that three hosts can come to; raises `TwoClustersError` with the events that led there

A host votes, goes back to its old data, begins to found, is taken back, joins, or is lost for good. People carry the lines of votes
at any time, in any order, or never. Other events lead to no other state, or only make fewer steps possible:

* A kill -9 or a reboot between two steps: each step is one that the host state keeps. The next one comes at any time, or never.
* A cut network: the founder asks the other hosts before it begins, and here it never gets an answer.
* A line that is lost, or older than 15 minutes: nobody uses it.
* `--gone NAME`: it is typed everywhere as soon as that host is lost, and never before (we assume that it is true).

A state needs no clock. The rule compares times only with the moment at which a host voted last, so for each host it is enough to
keep which lines it can still use. With `wrong_clocks` any clock may be behind the others.
"""

from collections.abc import Iterator, Sequence
from enum import IntEnum
from functools import cache, lru_cache
from itertools import product
from typing import Any, NamedTuple

from backstay.recover import first_member
from backstay.recover.first_member import NEVER, Vote, Voter

EARLIER, LATER, NOW = 1, 2, 3
"""Times of votes: those that exist, the next one, and the present."""
NOBODY = -1
NAMES = "abcde"


class Mode(IntEnum):
    """The condition of a host. `FOUNDS` begins when the plan is in the host state; `STOPPED` has founded and stands by since."""

    RUNS = 0
    STANDS = 1
    FOUNDS = 2
    STOPPED = 3
    JOINED = 4
    GONE = 5


class Line(IntEnum):
    """The best line of one host that another one can still use."""

    NONE = 0
    OPEN = 1
    NAMED = 2


class Host(NamedTuple):
    """`bound` is the host that it has voted for, or the founder of the cluster that it is in. `lines` are by host."""

    mode: Mode
    bound: int
    is_open: bool
    has_voted: bool
    lines: tuple[Line, ...]


State = tuple[Host, ...]
Event = tuple[Any, ...]
"""A sentence, and the hosts in it."""

LOSS = "{} is lost"
STORIES = 3
"""Up to so many hosts, it is kept how each state came to be."""


class TwoClustersError(AssertionError):
    """Two clusters acknowledge writes; the events say how that came."""


class Search:
    """The states of `count` hosts, each once whatever the hosts are called."""

    def __init__(self, count: int, *, wrong_clocks: bool = False) -> None:
        self.count = count
        self.wrong_clocks = wrong_clocks
        self.none = (Line.NONE,) * count
        self.start: State = (Host(Mode.RUNS, NOBODY, False, False, self.none),) * count
        self.after: dict[State, list[State]] = {}
        """From each state, those that follow without a loss."""
        self.came_from: dict[State, tuple[State, Event, Sequence[int]]] = {}
        # Five hosts reach very many states, but these consist of few different hosts: each answer is computed once.
        self._may_found = cache(self.may_found)
        self._after_voting = cache(self.after_voting)
        self._after_reading = cache(self.after_reading)
        self._essential = cache(self.essential)

    def run(self, events: int = 1_000) -> int:
        """Visit every state that comes after at most so many events; gives their number."""
        seen, newest = {self.start}, [self.start]
        for _ in range(events):
            following = []
            for state in newest:
                for event, raw in self.events(state):
                    after, order = self.normal(raw)
                    if self.count <= STORIES and event[0] != LOSS:
                        self.after.setdefault(state, []).append(after)
                    if after in seen:
                        continue
                    seen.add(after)
                    following.append(after)
                    if self.count <= STORIES:
                        self.came_from[after] = state, event, order
                    if self.clusters(after) > 1:
                        raise TwoClustersError(self.story(after))
            if not following:
                break
            newest = following
        return len(seen)

    def stuck(self) -> list[State]:
        """States in which a host of the old cluster is left and no events lead to a founder, although nothing more is lost."""
        before: dict[State, list[State]] = {}
        for state, following in self.after.items():
            for after in following:
                before.setdefault(after, []).append(state)
        leading = {state for state in self.after if any(host.mode is Mode.FOUNDS for host in state)}
        newest = list(leading)
        while newest:
            newest = [state for after in newest for state in before.get(after, ()) if state not in leading]
            leading.update(newest)
        old = {Mode.RUNS, Mode.STANDS}
        return [
            state
            for state in self.after
            if state not in leading
            and {host.mode for host in state} & old
            and all(host.bound == NOBODY or host.mode in old for host in state)
        ]

    def story(self, state: State) -> str:
        """The events that lead to `state`, in which each host keeps its name."""
        steps = []
        while state in self.came_from:
            state, event, order = self.came_from[state]
            steps.append((event, order))
        names, events = list(NAMES), []
        for (text, *hosts), order in reversed(steps):
            events.append(text.format(*(names[host] if host != NOBODY else "nobody" for host in hosts)))
            names = [names[old] for old in order]
        return "; ".join(events)

    def events(self, state: State) -> Iterator[tuple[Event, State]]:
        """Each event that is possible now, and the state after it."""
        gone = frozenset(number for number, host in enumerate(state) if host.mode is Mode.GONE)
        for number, host in enumerate(state):
            if host.mode is Mode.GONE:
                continue
            cluster = (
                number
                if host.mode in (Mode.FOUNDS, Mode.STOPPED)
                else host.bound
                if host.mode is Mode.JOINED
                else NOBODY
            )
            yield (LOSS, number), changed(state, number, Host(Mode.GONE, cluster, False, False, self.none))
            if host.mode is Mode.FOUNDS:
                if not any(each.bound == number and each.mode in (Mode.JOINED, Mode.GONE) for each in state):
                    yield ("{} is taken back", number), changed(state, number, host._replace(mode=Mode.RUNS))
                    yield ("{} is taken back, and tells the others", number), self.free_all(state, number)
                yield from self.votes(state, number, Mode.STOPPED)
            elif host.mode is Mode.STOPPED and host.bound == NOBODY:
                yield ("{} starts again", number), changed(state, number, host._replace(mode=Mode.FOUNDS))
            elif host.mode in (Mode.RUNS, Mode.STANDS):
                yield from self.votes(state, number, Mode.STANDS)
                if host.bound == NOBODY:
                    if host.mode is Mode.STANDS:
                        yield ("{} goes back", number), changed(state, number, host._replace(mode=Mode.RUNS))
                    if self._may_found(number, host.lines, host.is_open, host.has_voted, gone):
                        yield ("{} founds", number), changed(state, number, host._replace(mode=Mode.FOUNDS))
                for other, found in enumerate(state):
                    if found.mode is Mode.FOUNDS and host.bound in (NOBODY, other):
                        joined = Host(Mode.JOINED, other, False, False, self.none)
                        yield ("{} joins {}", number, other), changed(state, number, joined)

    def free_all(self, state: State, number: int) -> State:
        """The host has founded, and goes back to its old data: its votes are void, and those who gave them may read so."""
        freed = [each._replace(bound=NOBODY) if each.bound == number else each for each in state]
        freed[number] = state[number]._replace(mode=Mode.RUNS, has_voted=True, lines=self.none)
        return tuple(freed)

    def votes(self, state: State, number: int, mode: Mode) -> Iterator[tuple[Event, State]]:
        """The host stands by: for each host that it may, for itself, and for nobody."""
        host = state[number]
        others = [other for other in range(self.count) if other != number]
        choices = [host.bound] if host.bound != NOBODY else [NOBODY, *others]
        if host.bound == NOBODY and mode is Mode.STANDS:  # no other host can use that line, so it is not a vote
            yield ("{} stands by for itself", number), changed(state, number, host._replace(mode=mode))
        for chosen in choices:
            for behind in self.clocks(number):
                yield self.vote(state, number, mode, chosen, behind)

    def clocks(self, number: int) -> Iterator[frozenset[int]]:
        """The hosts whose last vote has a later time than the vote that this one gives now."""
        if not self.wrong_clocks:
            yield frozenset()
            return
        others = [other for other in range(self.count) if other != number]
        for chosen in product((False, True), repeat=len(others)):
            yield frozenset(other for other, is_ahead in zip(others, chosen, strict=True) if is_ahead)

    def vote(self, state: State, number: int, mode: Mode, chosen: int, behind: frozenset[int]) -> tuple[Event, State]:
        hosts = []
        for other, each in enumerate(state):
            if other == number:
                hosts.append(self._after_voting(number, each, mode, chosen, behind))
            else:
                at = EARLIER if other in behind else LATER
                hosts.append(self._after_reading(other, each, number, mode, chosen, at))
        return ("{} stands by for {}", number, chosen), tuple(hosts)

    def after_voting(self, number: int, host: Host, mode: Mode, chosen: int, behind: frozenset[int]) -> Host:
        """The host after its own vote, with the lines that it can still use."""
        voter = Voter(NAMES[number], LATER)
        kept = tuple(
            line if line and (other in behind or self.counts(voter, self.line(voter.name, other, line))) else Line.NONE
            for other, line in enumerate(host.lines)
        )
        return Host(mode, chosen, host.is_open or chosen == NOBODY, True, kept)

    def after_reading(self, number: int, host: Host, author: int, mode: Mode, chosen: int, at: int) -> Host:
        """The host after it has read the vote of `author`, who is now in `mode`, for `chosen`."""
        vote = Vote(NAMES[author], NAMES[chosen] if chosen != NOBODY else "", at, mode is Mode.STOPPED)
        voter = self.voter(number, host)
        if host.mode not in (Mode.RUNS, Mode.STANDS) or not self.counts(voter, vote):
            return host
        line = Line.OPEN if chosen == NOBODY else Line.NAMED
        lines = host.lines
        if chosen in (NOBODY, number) and line > lines[author]:
            lines = (*lines[:author], line, *lines[author + 1 :])
        is_bound = host.bound != NOBODY and first_member.bound_to(voter, [vote], (), NOW)
        return host._replace(lines=lines, bound=host.bound if is_bound else NOBODY)

    def line(self, name: str, other: int, line: Line) -> Vote:
        return Vote(NAMES[other], name if line is Line.NAMED else "", LATER)

    def voter(self, number: int, host: Host) -> Voter:
        bound = NAMES[host.bound] if host.bound != NOBODY else ""
        return Voter(NAMES[number], EARLIER if host.has_voted else NEVER, bound, host.is_open)

    def counts(self, voter: Voter, vote: Vote) -> bool:
        return any(first_member.counted(voter, [vote], NOW))

    def may_found(
        self, number: int, lines: tuple[Line, ...], is_open: bool, has_voted: bool, gone: frozenset[int]
    ) -> bool:
        voter = Voter(NAMES[number], EARLIER if has_voted else NEVER, "", is_open)
        votes = [self.line(voter.name, other, line) for other, line in enumerate(lines) if line]
        members = NAMES[: self.count]
        return not first_member.missing_votes(voter, members, votes, {NAMES[each] for each in gone}, NOW)

    def normal(self, state: State) -> tuple[State, Sequence[int]]:
        """The state without what cannot matter any more, and with its hosts in one order."""
        hosts = [self._essential(host, state[host.bound].mode) for host in state]
        followers: list[list[Mode]] = [[] for _ in range(self.count + 1)]  # the last list is that of NOBODY
        for host in hosts:
            followers[host.bound].append(host.mode)
        given = zip(*[host.lines for host in hosts], strict=True)
        marks = list(zip(map(own_mark, hosts), map(sorted, given), map(sorted, followers), strict=False))
        order = tuple(sorted(range(self.count), key=marks.__getitem__))
        return tuple([renumbered(hosts[old], order) for old in order]), order

    def essential(self, host: Host, mode_of_bound: Mode) -> Host:
        """The host without what cannot matter any more."""
        if host.mode not in (Mode.RUNS, Mode.STANDS):
            return host if host.mode is Mode.FOUNDS else host._replace(lines=self.none)
        if host.bound != NOBODY and mode_of_bound is Mode.GONE:
            voter = Voter("", EARLIER, NAMES[host.bound])
            if not first_member.bound_to(voter, (), {voter.founder}, NOW):
                return host._replace(bound=NOBODY)
        return host

    def clusters(self, state: State) -> int:
        """How many clusters acknowledge writes, or would as soon as somebody starts them."""
        old = sum(host.mode is Mode.RUNS for host in state)
        found = int(2 * old > self.count)
        for number, host in enumerate(state):
            if host.mode in (Mode.FOUNDS, Mode.STOPPED) or (host.mode is Mode.GONE and host.bound == number):
                members = [
                    each.mode
                    for other, each in enumerate(state)
                    if other == number or (each.bound == number and each.mode in (Mode.JOINED, Mode.GONE))
                ]
                living = sum(mode is not Mode.GONE for mode in members)
                found += 2 * living > len(members)
        return found


@cache
def own_mark(host: Host) -> tuple[int, ...]:
    """What is true of this host however the hosts are numbered."""
    return (host.mode, host.bound != NOBODY, host.is_open, host.has_voted, *sorted(host.lines))


@lru_cache(500_000)
def renumbered(host: Host, order: tuple[int, ...]) -> Host:
    """The host after the hosts were put into `order`, which lists their old numbers."""
    bound = order.index(host.bound) if host.bound != NOBODY else NOBODY
    return host._replace(bound=bound, lines=tuple(host.lines[old] for old in order))


def changed(state: State, number: int, host: Host) -> State:
    """The state with another host in this place."""
    return (*state[:number], host, *state[number + 1 :])


def search(hosts: int, *, events: int = 1_000, wrong_clocks: bool = False) -> int:
    """The number of states that so many hosts can come to. Raises `TwoClustersError`."""
    return Search(hosts, wrong_clocks=wrong_clocks).run(events)
