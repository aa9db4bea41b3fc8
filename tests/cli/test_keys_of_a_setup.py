"""Keys belong to the set-up: one kit serves all copies, and one command changes all of them."""

import json
import os
import re
import shlex
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.crypto.key_slots import identity_of
from backstay.resolve.kits import read_kit_file
from tests.support.backups.two_copies import COPIES, TwoCopies, two_copies

pytestmark = pytest.mark.slow


@pytest.fixture
def copies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TwoCopies]:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with two_copies(tmp_path) as found:
        yield found


def auditor(copies: TwoCopies) -> tuple[Path, str]:
    identity = identity_of(os.urandom(32))
    (file := copies.safe / "audit.key").write_text(identity.secret)
    return file, identity.public


def labels(copies: TwoCopies, name: str) -> list[str]:
    return [recipient.label for recipient in copies.opened(name).trust.recipients]


def test_any_one_kit_serves_all_copies_and_names_the_command_that_recovers_from_each(copies: TwoCopies) -> None:
    for kit in (copies.kit, copies.safe / "recovery-far.txt"):
        commands = re.findall(r"# To recover: sudo backstay (.*)", kit.read_text())
        assert [shlex.split(command)[:3] for command in commands] == [
            ["recover", "--from", str(copies.root / name)] for name in COPIES
        ]
        for name in COPIES:
            assert all(copies.readable(kit, name))
            copies.hosts.must("admit", name, "--root-key", kit, host=f"{kit.stem}-{name}")


@pytest.mark.extended
@pytest.mark.parametrize("is_at_hand", [True, False])
def test_the_kit_serves_a_copy_that_is_added_later(copies: TwoCopies, is_at_hand: bool) -> None:
    kit = ("--root-key", copies.kit) if is_at_hand else ()
    copies.hosts.must("config", "add", "--to", f"usb={copies.root}/usb", *kit)
    copies.night()
    assert copies.readable(copies.kit, "usb") == [True]
    assert copies.hosts.must("admit", "--root-key", copies.kit, "--writer", "cp2", host="cp2").count("Admitted") == 3
    written = copies.root / "recovery-usb.txt"
    assert written.read_text().count("To recover") == (3 if is_at_hand else 1)

    assert copies.replace().status == 0
    assert copies.readable(written, "usb") == copies.readable(copies.kit, "usb") == [False]
    assert copies.hosts.type("admit", "usb", "--root-key", written, host="cp3").status == 7


@pytest.mark.extended
def test_one_command_gives_access_to_all_copies_and_one_takes_it_away(copies: TwoCopies) -> None:
    key, public = auditor(copies)
    copies.hosts.must("recipient", "add", "audit", public, "--root-key", copies.kit)
    assert re.search(r"audit +never +near,far", copies.hosts.must("recipient", "list"))
    assert copies.hosts.must("recipient", "test", "-i", key).count(" opens") >= 4
    assert all(all(copies.readable(key, name)) for name in COPIES)

    said = copies.hosts.type("recipient", "remove", "audit", "--root-key", copies.kit)
    assert (said.status, "can still decrypt any copies" in said.err) == (0, True)
    copies.night()
    assert not any(any(copies.readable(key, name)) for name in COPIES)
    assert all(all(copies.readable(copies.key, name)) for name in COPIES)


def test_a_copy_that_is_away_is_named_and_the_same_command_makes_up_for_it(copies: TwoCopies) -> None:
    _, public = auditor(copies)
    for command, after in (
        (("recipient", "add", "audit", public), ["operator", "recovery", "audit"]),
        (("recipient", "remove", "audit"), ["operator", "recovery"]),
    ):
        with copies.away("near"):
            said = copies.hosts.type(*command, "--root-key", copies.kit)
        assert (said.status, "near was skipped" in said.err) == (3, True)
        assert labels(copies, "far") == after != labels(copies, "near")
        copies.hosts.must(*command, "--root-key", copies.kit)
        assert labels(copies, "far") == after == labels(copies, "near")


@pytest.mark.extended
def test_a_host_is_admitted_and_revoked_in_all_copies_from_the_same_backup_on(copies: TwoCopies) -> None:
    copies.hosts.must("admit", "--root-key", copies.kit, "--writer", "cp2", host="cp2")
    copies.hosts.must("backup", "far")  # the copies now number their backups differently
    for _ in range(3):
        copies.night("cp2")
    suspect = json.loads(copies.hosts.must("list", "near", "-o", "json"))[-2]["id"]
    revoke = ("revoke", "cp2", "--from", suspect, "--root-key", copies.kit, "-o", "json")
    with copies.away("far"):
        assert copies.hosts.type(*revoke).status == 3
    said = json.loads(copies.hosts.must(*revoke))
    assert [(one["name"], len(one["disbelieved"])) for one in said["repositories"]] == [("near", 0), ("far", 2)]
    assert copies.hosts.type("backup", host="cp2").status == 7


@pytest.mark.extended
def test_a_rebuilt_host_has_one_name_in_all_copies_so_that_revoking_its_predecessor_spares_it(
    copies: TwoCopies,
) -> None:
    kit = ("--root-key", copies.kit)
    copies.hosts.must("admit", *kit, host="second")
    copies.hosts.must("config", "add", "--to", f"usb={copies.root}/usb", host="second")
    copies.hosts.must("admit", *kit, host="third")
    copies.hosts.must("revoke", socket.gethostname(), *kit)
    for host in ("second", "third"):
        assert "near, far and usb" in copies.hosts.must("backup", host=host)


@pytest.mark.extended
def test_copies_with_a_kit_each_as_0_9_0_made_them_need_only_one_of_the_files(copies: TwoCopies) -> None:
    other = copies.safe / "recovery-old.txt"
    copies.hosts.must("init", copies.root / "old", "-i", copies.key, "--recovery-kit", other)
    text = copies.hosts.config.read_text().replace('["near", "far"]', '["near", "far", "old"]')
    copies.hosts.config.write_text(f'{text}\n[repositories.old]\nlocation = "{copies.root}/old"\n')
    copies.night()
    assert read_kit_file(other).keys.root != read_kit_file(copies.kit).keys.root
    assert copies.hosts.type("recipient", "test", "-i", copies.kit).status == 0

    elsewhere = other.rename(copies.root / "elsewhere.txt")
    refused = copies.replace()
    assert (refused.status, copies.new_kit.exists()) == (7, False)
    elsewhere.rename(other)
    assert copies.replace().status == 0
    assert (copies.readable(copies.new_kit, "old"), copies.readable(other, "old")) == ([True], [False])


def test_the_obvious_words_lead_to_the_command_that_locks_somebody_out(copies: TwoCopies) -> None:
    kit = ("--root-key", copies.kit)
    for words in (
        ("recipient", "rotate", *kit),
        ("recipient", "remove", "operator", *kit),
        ("recipient", "remove", "recovery", *kit),
        ("kit", "replace"),
    ):
        assert "backstay recipient replace" in " ".join(copies.hosts.type(*words).err.split()), words
    usual, full = (copies.hosts.must("recipient", option) for option in ("--help", "--help-all"))
    assert [word for word in ("replace", "rewrap", "rotate") if word in usual] == ["replace"]
    assert "rewrap" in full
