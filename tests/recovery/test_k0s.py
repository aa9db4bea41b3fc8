"""`recover` on controllers of k0s: on a stand-in, and on the real program if K0S_PROGRAM names one."""

import json
import signal
from collections.abc import Sequence
from pathlib import Path

import pytest

from backstay.errors import ExitStatus
from tests.support.hosts.k0s_hosts import Controller, add_namespace, k0s_cluster, laptop_for

pytestmark = [pytest.mark.parametrize("is_real", [False, True], ids=["stand-in", "real"]), pytest.mark.timeout(1800)]

DOCTOR = "backstay doctor --skip clock,releases,stalls"
"""These checks judge the machine that runs the tests. No client of the test reaches this etcd, to judge it too."""


def back_up_and_write(controllers: Sequence[Controller]) -> None:
    """After the backup, a stack of manifests gets another namespace, and a user puts a Secret into it."""
    first = controllers[0]
    add_namespace(controllers, "early")
    first.type("k0s kubectl create secret generic saved -n early")
    for controller in controllers:  # the log of a member that has joined is of no use without a backup
        controller.type("backstay config init --to /var/lib/near --to /var/lib/far && backstay run --once")
    add_namespace(controllers, "late")
    first.type("k0s kubectl create secret generic unsaved -n late")


def save_snapshot_and_write(controllers: Sequence[Controller]) -> None:
    """old.db on the first controller has the Secret `saved`, and lacks `newer`."""
    add_namespace(controllers, "early")
    controllers[0].type("k0s kubectl create secret generic saved -n early && backstay snapshot save old.db")
    controllers[0].type("k0s kubectl create secret generic newer -n early")


def assert_nothing_missing(controllers: Sequence[Controller], marker: str) -> None:
    """k0s deletes objects when it applies their stack, about a minute after its start. The second time shows that it is done."""
    for number in (1, 2):
        add_namespace(controllers, f"{marker}-{number}")
    for controller in controllers:
        assert (controller.secrets("early"), controller.secrets("late")) == ({"saved"}, {"unsaved"})


def assert_all_serve(controllers: Sequence[Controller], secrets: set[str]) -> None:
    for controller in controllers:
        controller.wait_for("k0s kubectl get namespace early")
        assert controller.secrets("early") == secrets


def test_the_printed_steps_and_one_command_each_repair_a_damaged_database(is_real: bool, tmp_path: Path) -> None:
    with k0s_cluster(tmp_path, 1, is_real=is_real) as (controller,):
        back_up_and_write([controller])
        controller.break_database()
        steps = json.loads(controller.type("backstay recover --yes -o json", ExitStatus.WARNINGS))["steps"]
        controller.type(" && ".join(step["command"] for step in steps))
        assert_nothing_missing([controller], "typed")

        controller.type("k0s kubectl create secret generic saved -n typed-1 && backstay run --now")
        controller.type("k0s kubectl create secret generic unsaved -n typed-1")
        controller.break_database()
        report = json.loads(controller.type("backstay recover --yes --apply -o json"))
        assert (report["lost_nothing"], report["proof"], len(report["backups"])) == (True, "quarantine", 2)
        assert_nothing_missing([controller], "recovered")
        assert controller.secrets("typed-1") == {"saved", "unsaved"}
        controller.type(f"{DOCTOR} && backstay status")

        rollback = json.loads(controller.type("backstay recover --rollback --yes --cluster-name cp1 -o json"))
        assert rollback["restored"] == ["/var/lib/k0s/etcd"]


def test_after_the_printed_steps_older_data_is_no_accident(is_real: bool, tmp_path: Path) -> None:
    with k0s_cluster(tmp_path, 1, is_real=is_real) as (controller,):
        save_snapshot_and_write([controller])
        controller.type("backstay config init --to /var/lib/near --to /var/lib/far && backstay run --once")
        way = json.loads(controller.type("backstay recover --from old.db --for k0s -o json", ExitStatus.WARNINGS))
        controller.type(" && ".join(step["command"] for step in way["steps"]))
        add_namespace([controller], "typed")
        assert controller.secrets("early") == {"saved"}
        controller.type(f"{DOCTOR} && backstay run --once && backstay status")


def test_the_printed_join_warns_if_it_replaces_data_that_is_served(is_real: bool, tmp_path: Path) -> None:
    with k0s_cluster(tmp_path, 1, is_real=is_real) as (controller,):
        join = "backstay recover --join https://10.9.0.2:9443 -o json"
        assert "this host is serving requests" in json.loads(controller.type(join, ExitStatus.WARNINGS))["notes"][0]
        controller.type("systemctl stop k0scontroller")
        assert "this host is serving requests" not in controller.type(join, ExitStatus.WARNINGS)


def test_the_keys_of_the_cluster_come_back_after_k0s_has_filled_an_emptied_disk(is_real: bool, tmp_path: Path) -> None:
    """An exchange of etcd's data alone would leave a CA that no worker trusts, and would lose the manifests."""
    with k0s_cluster(tmp_path, 1, is_real=is_real) as (controller,):
        back_up_and_write([controller])
        authority = controller.type("sha256sum /var/lib/k0s/pki/ca.key")
        controller.empty_disk()
        recover = "backstay recover --from /var/lib/near --yes -o json"
        refused = controller.attempt(f"{recover} --apply --cluster-name cp1")
        assert refused.returncode != 0
        assert "recover --for k0s --from /var/lib/near" in refused.stdout + refused.stderr
        way = json.loads(controller.type(f"{recover} --for k0s", ExitStatus.WARNINGS))
        controller.type(" && ".join(step["command"] for step in way["steps"]))
        add_namespace([controller], "typed")
        assert controller.secrets("early") == {"saved"}
        assert controller.type("sha256sum /var/lib/k0s/pki/ca.key") == authority


def test_one_command_repairs_one_of_three_controllers_and_then_all(is_real: bool, tmp_path: Path) -> None:
    with k0s_cluster(tmp_path, 3, is_real=is_real) as controllers:
        laptop = laptop_for(controllers, tmp_path)
        back_up_and_write(controllers)

        controllers[1].break_database()
        report = laptop.json("recover", "--yes")
        assert [host["action"] for host in report["hosts"]] == ["keep", "join", "keep"]
        (joined,) = report["joined"]
        assert (joined["url"], joined["next_command"]) == (
            "https://127.0.0.1:2379",
            "backstay recover --hosts cp1,cp2,cp3 --resume",
        )
        assert_nothing_missing(controllers, "joined")

        for controller in controllers:
            controller.break_database()
        assert "--hosts" in controllers[0].attempt("backstay recover --yes --apply").stderr
        keys = (f"--identity={controller.root}/etc/backstay/operator.key" for controller in controllers)
        report = laptop.json("recover", "--yes", *keys)
        assert report["recovered"]["lost_nothing"]
        assert [len(joined["members"]) for joined in report["joined"]] == [2, 3]
        assert_nothing_missing(controllers, "recovered")


def test_a_killed_recovery_of_one_controller_is_resumed_and_rolled_back(is_real: bool, tmp_path: Path) -> None:
    with k0s_cluster(tmp_path, 1, is_real=is_real) as (controller,):
        save_snapshot_and_write([controller])
        controller.interrupt_next_start()
        controller.type("backstay recover --from old.db --apply --yes --cluster-name cp1", 128 + signal.SIGKILL)
        controller.type("backstay recover --resume --yes")
        assert_all_serve([controller], {"saved"})
        controller.type("backstay recover --rollback --yes")
        assert_all_serve([controller], {"saved", "newer"})


def test_a_killed_recovery_of_three_controllers_is_resumed_and_rolled_back(is_real: bool, tmp_path: Path) -> None:
    with k0s_cluster(tmp_path, 3, is_real=is_real) as controllers:
        laptop = laptop_for(controllers, tmp_path)
        save_snapshot_and_write(controllers)
        controllers[2].interrupt_next_start()
        error = laptop.error("recover", "--from", "cp1:/etc/backstay/old.db", "--yes", "--cluster-name", "cp1")
        assert "--resume" in error["next"]
        laptop.json("recover", "--resume", "--yes")
        assert_all_serve(controllers, {"saved"})
        laptop.json("recover", "--rollback", "--yes")
        assert_all_serve(controllers, {"saved", "newer"})
