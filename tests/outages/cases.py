"""Draws a case from its number. The draw knows nothing of what `doctor` gets right."""

import random
from dataclasses import dataclass
from typing import NamedTuple

from tests.outages.cluster import Layout
from tests.outages.faults import FAULTS, Fault, Repair
from tests.outages.hosts import API_SERVER

CASES = 100
_STRIDE = 7
"""Cases that follow each other get faults of different links. It has no common divisor with the number of faults."""


class Injected(NamedTuple):
    """A key of `FAULTS`, and its host."""

    name: str
    host: str

    @property
    def fault(self) -> Fault:
        return FAULTS[self.name]

    def __str__(self) -> str:
        return f"{self.name}@{self.host}"


@dataclass(frozen=True, kw_only=True)
class Case:
    """The administrator logs in on the host `desk`."""

    number: int
    layout: Layout
    faults: tuple[Injected, ...]
    desk: str = "cp1"
    types_hosts: bool = False

    @property
    def smallest(self) -> Repair:
        """The smallest repair of all faults together. A member can join only a majority."""
        lost = {each.host for each in self.faults if each.fault.smallest is Repair.JOIN}
        if 2 * len(lost) > self.layout.size:
            return Repair.RESTORE if self.layout.size == 1 else Repair.REBUILD
        return max(each.fault.smallest for each in self.faults)

    def __str__(self) -> str:
        way = "--hosts" if self.types_hosts else f"on {self.desk}"
        return f"{self.number:03} {self.layout} {way:7} {' + '.join(map(str, self.faults))}"


def draw(number: int) -> Case:
    """The faults take turns, and half of the cases have a second one. On three hosts, a third do without `--hosts`."""
    chance = random.Random(f"outage {number}")
    name = list(FAULTS)[(number - 1) * _STRIDE % len(FAULTS)]
    layout = Layout(chance.choice(FAULTS[name].installations), chance.choice(FAULTS[name].sizes))
    hosts = [f"cp{each}" for each in range(1, layout.size + 1)]
    possible = [
        Injected(other, chance.choice([host for host in fault.hosts if host in hosts]))
        for other, fault in FAULTS.items()
        if layout.installation in fault.installations and layout.size in fault.sizes
    ]
    faults = tuple(each for each in possible if each.name == name)
    if chance.random() < 0.5:
        faults += (chance.choice([each for each in possible if _can_meet(faults[0], each)]),)
    if layout.size > 1 and chance.random() < 0.65:
        return Case(number=number, layout=layout, faults=faults, types_hosts=True)
    desk = chance.choice([host for host in hosts if Injected("machine-gone", host) not in faults])
    is_api_only = all(each.fault.program == API_SERVER for each in faults)  # nobody looks elsewhere for that
    return Case(number=number, layout=layout, faults=faults, desk="cp1" if is_api_only else desk)


def _can_meet(first: Injected, second: Injected) -> bool:
    if first.fault.program != second.fault.program or first.host != second.host:
        return True
    parts = [*first.fault.parts.split(), *second.fault.parts.split()]
    return "all" not in parts and len(parts) == len(set(parts))
