"""Backups are healthy only if their private keys would survive the loss of the host."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.backups.fresh_setup import FreshSetup, fresh_setup

pytestmark = pytest.mark.slow
CODE = "keys-on-host"
TEST = ("recipient", "test", "--identity")


@pytest.fixture
def setup(tmp_path: Path) -> Iterator[FreshSetup]:
    with fresh_setup(tmp_path) as setup:
        yield setup


def severity(setup: FreshSetup, host: str = "cp1") -> str:
    return "".join(finding["severity"] for finding in setup.findings(CODE, host))


def delete_keys(directory: Path) -> None:
    for file in [*directory.glob("*.key"), *directory.glob("recovery-*")]:
        file.unlink()


def test_untested_keys_cause_an_alert_after_a_day_which_only_the_test_of_a_copy_resolves(setup: FreshSetup) -> None:
    setup.create()
    setup.later(hours=23)
    assert severity(setup) == "note"
    assert setup.hosts.type("status").status == 0
    setup.hosts.alerts.clear()

    setup.later(hours=1)
    assert setup.hosts.type("status").status == 3
    (alert,) = setup.hosts.alerts
    assert "operator.key" in alert["text"]
    assert "recipient test --identity -" in alert["text"]

    setup.hosts.must(*TEST, setup.key)
    setup.hosts.must(*TEST, setup.kit, "--root-key", setup.kit)
    with setup.key.open() as original, pytest.MonkeyPatch.context() as patch:
        patch.setattr("sys.stdin", original)
        setup.hosts.must(*TEST, "-")
    copy = setup.key.read_text()
    assert setup.pipe(copy, *TEST, "-", "--dry-run").status == 0
    assert severity(setup) == "warning", "the originals are not a copy"

    delete_keys(setup.root)
    setup.later(minutes=20)
    (finding,) = setup.findings(CODE)
    assert finding["severity"] == "warning"
    assert "can no longer be found" in finding["evidence"]

    setup.hosts.alerts.clear()
    assert setup.pipe(copy, *TEST, "-").status == 0
    assert setup.hosts.type("status").status == 0
    assert not setup.findings(CODE)
    setup.later()
    assert [alert["state"] for alert in setup.hosts.alerts] == ["ok"]


def test_replaced_keys_have_no_grace_period_and_need_a_new_test(setup: FreshSetup, tmp_path: Path) -> None:
    setup.create()
    safe = Path(shutil.copy(setup.kit, tmp_path))
    setup.hosts.must(*TEST, safe, "--root-key", safe, host="laptop")
    delete_keys(setup.root)
    setup.later(days=2)
    assert not setup.findings(CODE)

    setup.hosts.must("recipient", "replace", "--root-key", safe, "--yes")
    new = Path(shutil.copy(setup.root / "new-keys/recovery-kit.txt", tmp_path))
    shutil.rmtree(setup.root / "new-keys")
    assert severity(setup) == "warning"
    setup.later()
    assert any("recovery-kit.txt" in alert["text"] for alert in setup.hosts.alerts)
    assert setup.pipe(safe.read_text(), *TEST, "-").status == 7
    assert severity(setup) == "warning"

    setup.hosts.must(*TEST, new, "--root-key", new, host="laptop")
    assert not setup.findings(CODE)
    for place in ("near", "far"):
        shutil.rmtree(setup.root / place / "proofs")  # old test results expire
    assert not setup.findings(CODE)


@pytest.mark.extended
def test_after_an_upgrade_the_day_begins_at_the_first_check_and_an_acknowledgement_clears_the_warning(
    setup: FreshSetup,
) -> None:
    setup.create()
    setup.hosts.wait(days=30)
    shutil.rmtree(setup.root / "cp1/key-custody")
    setup.later()
    assert severity(setup) == "note"
    setup.later(days=1)
    assert severity(setup) == "warning"
    assert severity(setup, "laptop") == "note", "a machine that is not backed up is a good place for keys"
    setup.hosts.configure(f'accept_warnings = ["{CODE}"]')
    setup.hosts.must("config", "check")
    assert severity(setup) == "note"
    assert setup.hosts.type("status").status == 0


@pytest.mark.extended
def test_keys_that_were_moved_on_the_first_day_cause_no_warning(setup: FreshSetup) -> None:
    setup.create()
    delete_keys(setup.root)
    setup.later(days=2)
    assert not setup.findings(CODE)


@pytest.mark.extended
@pytest.mark.parametrize("place", ["chosen directory", "state directory"])
def test_keys_are_found_wherever_backstay_has_written_them(place: str, setup: FreshSetup, tmp_path: Path) -> None:
    if place == "state directory":
        (setup.root / ".git").mkdir()
        setup.hosts.environment = lambda host="cp1": {
            **setup.hosts.variables,
            "BACKSTAY_STATE_DIR": str(tmp_path / host),
        }
    created = setup.create(*(("--keys", tmp_path) if place == "chosen directory" else ()))
    Path(created["keys"][0]).unlink()
    setup.later(days=1)
    (finding,) = setup.findings(CODE)
    assert finding["severity"] == "warning"
    assert str(Path(created["keys"][1]).parent) in finding["evidence"]


@pytest.mark.extended
def test_the_identity_of_a_maintenance_host_causes_no_warning_but_its_kit_does(setup: FreshSetup) -> None:
    setup.create()
    units = setup.root / "etc/systemd/system"
    setup.hosts.must("deploy", "systemd", "--identity", setup.key, "--to", units)
    kit = setup.kit.read_text()
    for file in setup.root.glob("recovery-*"):
        file.unlink()
    setup.later(days=2)
    assert not setup.findings(CODE)
    setup.kit.write_text(kit)
    setup.later()
    setup.later(days=1)
    setup.later(days=1)
    (finding,) = setup.findings(CODE)
    assert finding["severity"] == "warning"
    assert "operator.key" not in finding["evidence"]


@pytest.mark.extended
def test_a_pod_reports_the_keys_that_were_created_on_its_node(setup: FreshSetup, tmp_path: Path) -> None:
    setup.create()
    delete_keys(setup.root)  # the ConfigMap hides them
    (setup.root / "..data").symlink_to(tmp_path)
    setup.later(days=1)
    assert any("operator.key" in alert["text"] for alert in setup.hosts.alerts)


@pytest.mark.extended
def test_the_test_of_another_key_does_not_count_for_a_replaced_kit(setup: FreshSetup, tmp_path: Path) -> None:
    setup.create()
    safe = Path(shutil.copy(setup.kit, tmp_path))
    assert setup.pipe(setup.key.read_text(), *TEST, "-").status == 0
    delete_keys(setup.root)
    assert not setup.findings(CODE)

    setup.hosts.must("recipient", "replace", "recovery", "--root-key", safe, "--yes")
    assert severity(setup) == "warning"
    copy = (setup.root / "new-keys/recovery-kit.txt").read_text()
    shutil.rmtree(setup.root / "new-keys")
    assert severity(setup) == "warning"
    assert setup.pipe(copy, *TEST, "-").status == 0
    assert not setup.findings(CODE)
