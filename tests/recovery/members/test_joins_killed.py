"""A join that is killed at any moment is finished by `--resume`."""

import random

from tests.support.hosts.three_hosts import Hosts, command, killed
from tests.support.server.member_soak import Report

KILLS = 20
STEPS = ("check", "stop", "remove", "add", "write", "exchange", "seal", "etcd", "kube-apiserver", "compare")


def test_a_join_killed_at_any_moment_is_finished(hosts: Hosts, tell: Report) -> None:
    chance, plane, unfinished = random.Random(7), hosts["cp3"], 0
    for number in range(KILLS):
        moment = f'"kind":"began","at":"[^"]*","step":"{STEPS[number % len(STEPS)]}"'
        join = ("--join", hosts["cp1"].endpoint, "--cluster-name", "cp3")
        killed(plane, *join, after=moment, seconds=chance.choice([0.0, chance.uniform(0, 2)]))
        status, _, said = command(plane, "recover", "--resume", "--yes", "--quiet")
        assert status == 0 or "no interrupted recovery" in said, said
        unfinished += status == 0
        plane.wait_ready()
        assert hosts.voters() == ["cp1", "cp2", "cp3"]
    tell("7 joins killed", f"{KILLS} killed at any moment, {unfinished} had to be finished, all ended as voters")
    hosts.same_everywhere()
