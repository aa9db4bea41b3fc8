"""Plans for the lifecycle test, each consisting of a setup and a sequence of events."""

import dataclasses
import itertools
import random
from collections.abc import Iterator
from dataclasses import dataclass

UPGRADE = "upgrade"
ORDINARY = (
    "nights",
    "import",
    "new-repository",
    "new-encryption-key",
    "new-account-key",
    "new-backup-keys",
    "new-credentials",
    "renewed-certificates",
    "replaced-node",
    "defragmentation",
    UPGRADE,
)
ACCIDENTS = (
    "deleted-namespace",
    "cut-off-member",
    "storage-away",
    "overwritten-key",
    "filling-disk",
    "destroyed-database",
    "lost-machine",
)
SEEDS = (7618, 14458, 14675, 15134, 20179, 20986, 25405, 28409)
"""The random seeds for generating test plans. They were chosen so that every possible pair of setup options and events
occurs in at least one plan.
"""
_EVENTS_OF_A_LIFE = 11
_CHOICES = {
    "hosts": (1, 3),
    "is_apart": (False, True),
    "far": ("disk", "bucket", "plain"),
    "has_archive": (False, True),
    "is_encrypted": (False, True),
    "has_passwords": (False, True),
}


@dataclass(frozen=True, kw_only=True)
class Setup:
    """The installation options for a lifecycle test.

    * `is_apart`: whether the API server runs on a separate machine.
    * `far`: the storage type of the second repository. The first repository is always on a disk.
    """

    hosts: int = 1
    is_apart: bool = False
    far: str = "disk"
    has_archive: bool = False
    is_encrypted: bool = False
    has_passwords: bool = False

    @property
    def possible_events(self) -> list[str]:
        needs = {
            "new-encryption-key": self.is_encrypted,
            "new-credentials": self.has_passwords or self.far == "bucket",
            "replaced-node": self.hosts > 1,
            "cut-off-member": self.hosts > 1,
            "overwritten-key": self.is_encrypted,
        }
        return [event for event in (*ORDINARY, *ACCIDENTS) if needs.get(event, True)]


@dataclass(frozen=True, kw_only=True)
class Plan:
    """A lifecycle test scenario: an initial setup and the events that follow. `seed` determines the random choices
    within the events. A scenario that includes an upgrade starts with backstay 0.9.0.
    """

    seed: int = 0
    setup: Setup
    events: tuple[str, ...]

    @property
    def pairs(self) -> set[frozenset[str]]:
        """The pairwise coverage of this test plan: every combination of two of its setup options and events."""
        choices = (f"{name}={value}" for name, value in dataclasses.asdict(self.setup).items())
        return set(map(frozenset, itertools.combinations((*choices, *self.events), 2)))


def draw(seed: int) -> Plan:
    chance = random.Random(seed)
    setup = Setup(**{name: chance.choice(values) for name, values in _CHOICES.items()})
    events = chance.sample(setup.possible_events, _EVENTS_OF_A_LIFE)
    return Plan(seed=seed, setup=setup, events=tuple(sorted(events, key=lambda event: event != UPGRADE)))


def fullest_plans() -> Iterator[Plan]:
    """Yield one plan per setup, containing every event that is possible in that setup."""
    for values in itertools.product(*_CHOICES.values()):
        setup = Setup(**dict(zip(_CHOICES, values, strict=True)))
        yield Plan(setup=setup, events=tuple(setup.possible_events))
