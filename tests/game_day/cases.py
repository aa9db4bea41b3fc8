"""What a game day draws: an installation, a set-up, and accidents. The number of a case is its seed."""

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import product

from tests.support.incidents.generated_incidents import RELEASES

_WEIGHTS = {
    "empty-disk": 5,
    "old-disk": 3,
    "etcdutl-restore": 3,
    "mass-deletion": 3,
    "destroyed-database": 3,
    "torn-pages": 3,
    "zeroed-page": 2,
    "lost-log": 2,
    "lost-host": 2,
    "stray-copies": 3,
    "killed-run": 1,
    "killed-recovery": 2,
}
_NEAR = {"absent": 3, "current": 1, "behind": 1, "silent": 1}
_REPLACE_THE_DATA = ("empty-disk", "old-disk", "etcdutl-restore")
_REPLACEMENTS = tuple(product(("unstarted-member", "renamed-member"), (2, 1), (True, False)))


@dataclass(frozen=True, kw_only=True)
class Accident:
    """An accident on `victims` hosts, and what follows before the next one, in this order."""

    kind: str
    victims: int = 1
    writes: int = 0
    compacts: bool = False
    timers_fire: bool = False
    is_noticed: bool = True
    """If the last accident is not noticed, the administrator comes after 40 days."""


@dataclass(frozen=True, kw_only=True)
class Case:
    number: int = 0
    release: str = RELEASES[0]
    installation: str = "unit"
    members: int = 1
    first_writes: int = 8
    has_kubernetes: bool = False
    has_passwords: bool = False
    keys: str = "lasting"
    """Or `leased`; or `finished-queue`: the clients delete all keys before the first accident, and a person accepts that."""
    has_second_etcd: bool = False
    is_second_installed: bool = False
    """Whether the second etcd has a manifest or a unit. Then the administrator begins with --data-dir."""
    types_hosts: bool = False
    """Whether the administrator uses --hosts, instead of going from host to host."""
    names_only_itself: bool = False
    """Whether --initial-cluster lacks the other members, as after `kubeadm upgrade`."""
    has_backups: bool = True
    is_hourly: bool = False
    """The default tier, instead of README's nightly schedule."""
    has_archive: bool = False
    has_keys: bool = False
    is_large: bool = False
    """Whether `recover` treats the backups as too large to read before the confirmation."""
    near: str = "current"
    """The other repository: `absent`, `current`, `behind` (unmounted during runs), or `silent` (unmounted after the set-up)."""
    clock_error_days: int = 0
    """From the second backup until the second accident."""
    firewall: str = ""
    """Before the accidents, a firewall between the members `rejects` or `drops` their connections for a while."""
    accidents: tuple[Accident, ...] = ()


def draw(number: int) -> Case:
    chance = random.Random(number)
    members, count = chance.choice((1, 1, 3)), chance.choices((0, 1, 2, 3), (1, 2, 9, 4))[0]
    has_kubernetes, has_backups = chance.random() < 0.55, chance.random() < 0.85
    case = Case(
        number=number,
        release=chance.choice(RELEASES),
        installation=chance.choice(("pod", "unit")),
        members=members,
        first_writes=chance.choice((8, 40)),
        has_kubernetes=has_kubernetes,
        has_passwords=not has_kubernetes and chance.random() < 0.3,
        has_second_etcd=chance.random() < 0.2,
        names_only_itself=members > 1 and chance.random() < 0.5,
        has_backups=has_backups,
        has_archive=has_backups and chance.random() < 0.25,
        has_keys=has_backups and chance.random() < 0.4,
        near=chance.choices(list(_NEAR), list(_NEAR.values()))[0] if has_backups and count else "current",
        clock_error_days=chance.choices((0, 3, -3), (6, 1, 1))[0] if count else 0,
        accidents=tuple(_without_mixed_logs([_accident(chance, members) for _ in range(count)], members)),
        is_hourly=count > 0 and chance.random() < 0.2,
        is_large=chance.random() < 0.5,
    )
    case = replace(
        case,
        types_hosts=members > 1 and chance.random() < 0.5,
        # The data directories of the hosts have different paths here, so one --data-dir cannot select on several.
        is_second_installed=case.has_second_etcd and members == 1 and chance.random() < 0.7,
    )
    if members > 1 and count and chance.random() < 0.2:
        # The third member must not start by accident: raft would mix both histories by chance.
        first = replace(case.accidents[0], kind="two-empty-disks", victims=members, is_noticed=True)
        case = replace(case, accidents=tuple(_without_mixed_logs([first, *case.accidents[1:]], members)))
    if members > 1:  # with a generator of its own, so that the rest of each case stays
        case = replace(case, firewall=random.Random(-number).choice(("", "", "", "rejects", "drops")))
    case = replace(case, accidents=tuple(_without_hidden_deletions(case.accidents)))
    return _without_lasting_keys(case, chance) if not has_kubernetes and chance.random() < 0.35 else case


def draw_replacement(number: int) -> Case:
    """A rebuilt host fails to join, and the cluster lists its address without its name. A second victim ends the quorum.

    Any eight cases in a row have each combination of the kind, the victims and --hosts.
    """
    kind, victims, types_hosts = _REPLACEMENTS[number % len(_REPLACEMENTS)]
    chance = random.Random(number)
    return Case(
        number=number,
        release=chance.choice(RELEASES),
        installation=chance.choice(("pod", "unit")),
        members=3,
        has_kubernetes=chance.random() < 0.5,
        types_hosts=types_hosts,
        names_only_itself=chance.random() < 0.3,
        has_backups=chance.random() < 0.5,
        near="absent",
        accidents=(Accident(kind=kind, victims=victims),),
    )


def _without_lasting_keys(case: Case, chance: random.Random) -> Case:
    """Only repositories can record that a loss was accepted. The deletion of leased keys is no accident."""
    if case.has_backups and case.near in ("absent", "current") and case.accidents and chance.random() < 0.6:
        first, *others = case.accidents
        return replace(case, keys="finished-queue", accidents=(replace(first, writes=0), *others))
    has_deletion = any(accident.kind == "mass-deletion" for accident in case.accidents)
    return case if has_deletion else replace(case, keys="leased")


def _accident(chance: random.Random, members: int) -> Accident:
    kind = chance.choices(list(_WEIGHTS), list(_WEIGHTS.values()))[0]
    if kind in ("zeroed-page", "killed-recovery"):
        return Accident(kind=kind, victims=members)
    # If two of three members get other data, chance decides whether the third one panics, leads, or mixes both histories.
    victims = chance.choice((1, members)) if kind in _REPLACE_THE_DATA else chance.randint(1, members)
    return Accident(
        kind=kind,
        victims=victims,
        writes=chance.choice((0, 0, 2, 25)),
        compacts=chance.random() < 0.3,
        timers_fire=chance.random() < 0.4,
        is_noticed=chance.random() < 0.65,
    )


def _without_hidden_deletions(accidents: tuple[Accident, ...]) -> Iterator[Accident]:
    """Few keys are written between a deletion and the next backup: many new ones would hide it (docs/reference/retention.md)."""
    is_unseen = False
    for accident in accidents:
        is_unseen |= accident.kind == "mass-deletion"
        yield replace(accident, writes=min(accident.writes, 2)) if is_unseen else accident
        is_unseen &= not (accident.timers_fire or accident.is_noticed)


def _without_mixed_logs(accidents: list[Accident], members: int) -> Iterator[Accident]:
    """After a lost log, etcd may begin another one with the same ids. If one old disk then returns, raft mixes both by chance."""
    has_new_log = False
    for accident in accidents:
        yield replace(accident, victims=members) if has_new_log and accident.kind == "old-disk" else accident
        has_new_log |= accident.kind in ("lost-log", "two-empty-disks") and 2 * accident.victims > members
