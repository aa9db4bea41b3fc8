"""`doctor --hosts` and `recover --hosts` on three real members. `tests/recovery` has the other scenarios."""

from tests.support.hosts.laptop import Laptop
from tests.support.hosts.three_hosts import Hosts
from tests.support.hosts.writing_hosts import EVERYBODY, hosts, laptop, missing, writing
from tests.support.incidents.followed_advice import SKIPPED
from tests.support.incidents.recoveries import break_database

__all__ = ["hosts", "laptop"]


def test_three_destroyed_databases_take_one_command_and_one_answer(hosts: Hosts, laptop: Laptop) -> None:
    with writing(hosts) as ledger:
        hosts.power_cut()
    for plane in hosts:
        break_database(plane)
    hosts.power_on()
    diagnosis = laptop.json("doctor", *SKIPPED, status=4)
    assert diagnosis["next_command"] == "backstay recover --hosts cp1,cp2,cp3"
    assert [row["member"] for row in diagnosis["hosts"]] == EVERYBODY
    done = laptop.run("recover", typed="y\n")
    assert (done.returncode, "Lost: nothing" in done.stdout) == (0, True), done.stderr
    assert (hosts.voters(), missing(hosts["cp3"], ledger)) == (EVERYBODY, set())
    hosts.same_everywhere()
