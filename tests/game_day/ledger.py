"""The ledger of acknowledged writes. No value is written twice, so the content of a store shows which writes it has."""

import random
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field

KEYS_PER_WRITE = 5
LARGE_BYTES = 14_000
"""The first key of each cluster has a value of several pages."""

Content = Mapping[str, str]


@dataclass(frozen=True)
class State:
    """The keys of a cluster after `writes`. `kept` are the writes that no mass deletion has undone."""

    content: Content = field(hash=False)
    writes: frozenset[int]
    kept: frozenset[int]
    is_acknowledged: bool = True
    """False for a content that no client has seen, such as the result of a partial salvage."""

    def __str__(self) -> str:
        return f"{len(self.content)} keys (writes {spans(self.kept)})"


EMPTY = State(content={}, writes=frozenset(), kept=frozenset())


class Ledger:
    """`given_up` are the writes that the administrator has chosen to lose."""

    def __init__(self, prefix: str, chance: random.Random) -> None:
        self.prefix, self._chance = prefix, chance
        self.given_up: frozenset[int] = frozenset()
        self.at_revision: defaultdict[int, set[State]] = defaultdict(set)
        self._states: list[State] = []
        self._updated: set[str] = set()
        self._write_of: dict[tuple[str, str], int] = {}

    def next_write(self, before: State) -> State:
        """The state after a transaction that creates keys, changes one, and sometimes deletes one."""
        number, content = len(self._states) + 1, dict(before.content)
        written = [f"{self.prefix}{number:03}-{part}" for part in range(KEYS_PER_WRITE)]
        small = sorted(key for key in content.keys() - self._updated if len(content[key]) < LARGE_BYTES)
        if len(small) > 1:
            changed, deleted = self._chance.sample(small, 2)
            self._updated.add(changed)
            written.append(changed)
            if self._chance.random() < 0.2:
                del content[deleted]
        for key in written:
            content[key] = self._chance.randbytes(60 if content else LARGE_BYTES // 2).hex()
            self._write_of[key, content[key]] = number
        return self._add(State(content=content, writes=before.writes | {number}, kept=before.kept | {number}))

    def mass_deletion(self, before: State) -> State:
        return self._add(State(content={}, writes=before.writes | {len(self._states) + 1}, kept=frozenset()))

    def identify(self, content: Content, revision: int) -> State:
        """The state of a store that has `content` at `revision`."""
        known = [*self.at_revision[revision], EMPTY, *self._states]
        state = next((state for state in known if state.content == content), None) or self._add(self._partial(content))
        self.at_revision[revision].add(state)
        return state

    def missing(self, state: State, copy: State) -> frozenset[int]:
        """The writes of `copy` that `state` lacks, and that nobody has given up."""
        return copy.kept - state.kept - self.given_up

    def unwritten_keys(self, state: State) -> list[str]:
        """The keys whose value no client has written."""
        return [key for key, value in state.content.items() if (key, value) not in self._write_of]

    def keep_only(self, state: State) -> None:
        self.given_up = frozenset(range(1, len(self._states) + 1)) - state.kept

    def _partial(self, content: Content) -> State:
        nearest = min(self._states, key=lambda state: len(state.content.items() ^ content.items()))
        lost = {self._write_of.get(item) for item in nearest.content.items() - content.items()}
        return State(content=content, writes=nearest.writes - lost, kept=nearest.kept - lost, is_acknowledged=False)

    def _add(self, state: State) -> State:
        self._states.append(state)
        return state


def spans(numbers: frozenset[int]) -> str:
    """For example `1-6 9-9`."""
    firsts = sorted(number for number in numbers if number - 1 not in numbers)
    lasts = sorted(number for number in numbers if number + 1 not in numbers)
    return " ".join(f"{first}-{last}" for first, last in zip(firsts, lasts, strict=True)) or "none"
