"""`recipient replace`: the old keys open nothing and grant nothing, and the new ones open everything."""

import io
import json
import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.create import create
from backstay.crypto.signatures import read_document, sign_document
from backstay.repository.description import Encryption, encode_description
from backstay.repository.losses import Losses
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.repository.notes.write_offs import put_write_off, written_off
from backstay.repository.repository import sha256_text
from backstay.resolve.kits import read_kit_file
from tests.support.backups.two_copies import COPIES, TwoCopies, two_copies
from tests.support.commands.repository_cli import files_in, forget_daily_keys

pytestmark = pytest.mark.slow

ROLLED_BACK = errors.RepositoryRolledBack.kind.exit_status


@pytest.fixture
def copies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TwoCopies]:
    monkeypatch.setattr("backstay.cluster.etcd_binary.USUAL_PLACES", ())
    with two_copies(tmp_path) as found:
        yield found


def stored(copies: TwoCopies) -> list[dict[str, bytes]]:
    return [files_in(copies.root / name) for name in COPIES]


def restore_on_a_bare_machine(copies: TwoCopies, kit: Path) -> int:
    target = copies.root / f"{os.urandom(4).hex()}.db"
    return copies.hosts.type("restore", copies.root / "near", "--to", target, "-i", kit, host=target.stem).status


@pytest.mark.extended
def test_the_new_keys_open_all_backups_and_the_old_ones_open_and_grant_nothing(
    copies: TwoCopies, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    before = stored(copies)
    assert (copies.replace("--dry-run").status, copies.new_kit.exists(), stored(copies)) == (0, False, before)
    assert (
        copies.hosts.type("recipient", "replace", "--root-key", copies.kit).status
        == errors.Interrupted.kind.exit_status
    )
    assert (copies.new_kit.exists(), stored(copies)) == (False, before)

    said = copies.replace()
    assert said.status == 0, said.err
    assert "any storage and host credentials" in said.out
    assert "with the new keys and none with the old keys" in " ".join(said.out.split())
    assert {file.stat().st_mode & 0o777 for file in (copies.new_kit, copies.new_key)} == {0o600}
    copies.hosts.must("recipient", "test", "-i", copies.new_kit, "--root-key", copies.new_kit, host="laptop")
    copies.night()
    for name in COPIES:
        assert copies.readable(copies.new_kit, name) == copies.readable(copies.new_key, name) == [True] * 3
        assert copies.readable(copies.kit, name) == copies.readable(copies.key, name) == [False] * 3
    refused = copies.hosts.type("admit", "--root-key", copies.kit, host="former")
    assert (refused.status, "has been replaced" in refused.err) == (7, True)
    copies.hosts.must("admit", "--root-key", copies.new_kit, "--writer", "cp2", host="cp2")
    copies.night("cp2")
    for name in COPIES:
        copies.hosts.must("verify", name, "--all", "--level", "rebuilt", "-i", copies.new_key)
    assert copies.hosts.must("status").startswith("OK")
    assert not copies.hosts.alerts


@pytest.mark.extended
@pytest.mark.parametrize("further", [0, 1, 5])
def test_hosts_and_the_new_kit_notice_that_the_old_documents_were_put_back(copies: TwoCopies, further: int) -> None:
    """With more documents than were deleted, the numbers alone look right. No host has made a backup since then."""
    copies.hosts.must("admit", "--root-key", copies.kit, "--writer", "cp2", host="cp2")
    copies.night("cp2")
    assert copies.replace(host="laptop").status == 0
    with copies.etcd.client() as client:
        client.kv.put(b"/shop/lease", b"renewed")
    copies.hosts.must("run", "--once", host="cp1")
    copies.hosts.type("status", host="cp2")
    copies.put_old_trust_back("near", further=further)

    before = files_in(copies.root / "near")
    for host in ("cp1", "cp2"):
        assert copies.hosts.type("backup", "near", host=host).status == ROLLED_BACK
        assert copies.hosts.type("run", "--now", host=host).status != 0
    assert files_in(copies.root / "near") == before
    assert copies.hosts.alerts
    typed = copies.root / "typed-from-paper.txt"
    typed.write_text(re.sub(r"(?m)^#.*\n", "", copies.new_kit.read_text()).lower())
    assert restore_on_a_bare_machine(copies, copies.new_kit) == restore_on_a_bare_machine(copies, typed) == ROLLED_BACK

    (copies.root / "near/trust").rename(copies.root / "forged")
    copies.hosts.must("repair", "near", "--yes", host="cp2")
    assert all(copies.readable(copies.new_kit, "near"))


def test_the_old_kit_cannot_put_the_name_of_the_new_one_under_its_own_list(copies: TwoCopies) -> None:
    assert copies.replace().status == 0
    old = read_kit_file(copies.kit).keys.root
    file = max(copies.root.glob("near/trust/*"))
    fields = dict(read_document(file.read_bytes(), file.name).fields)
    first_writer = fields["writers"][0]
    fields["writers"] = [first_writer, {**first_writer, "key": old.public, "label": "former"}]
    for forged in (fields, {name: value for name, value in fields.items() if name != "root_signature"}):
        file.unlink()
        file.write_bytes(sign_document(forged, old))
        with pytest.raises(errors.SignatureWrong):
            copies.opened("near")
        assert restore_on_a_bare_machine(copies, copies.new_kit) == errors.SignatureWrong.kind.exit_status


def test_the_old_kit_cannot_add_a_document_or_change_the_description(copies: TwoCopies) -> None:
    assert copies.replace().status == 0
    old, new = (read_kit_file(kit).keys.root for kit in (copies.kit, copies.new_kit))
    repository = copies.opened("near")
    last = max(copies.root.glob("near/trust/*"))
    following = dict(read_document(min(copies.root.glob("near/trust/*")).read_bytes(), "").fields)
    following |= {"number": repository.trust.number + 1, "previous": sha256_text(last.read_bytes())}
    added = last.with_name(f"{repository.trust.number + 1:016d}")
    added.write_bytes(sign_document(following, old))
    assert copies.hosts.type("backup", "near").status == errors.SignatureWrong.kind.exit_status
    added.unlink()

    description = copies.root / "near/backstay.json"
    description.unlink()
    description.write_bytes(encode_description(replace(repository.description, encryption=Encryption.PLAINTEXT), old))
    assert copies.hosts.type("backup", "near").status == errors.SignatureWrong.kind.exit_status

    description.write_bytes(encode_description(replace(repository.description, root=(old.public, new.public)), old))
    last.unlink()
    assert restore_on_a_bare_machine(copies, copies.new_kit) == ROLLED_BACK


def test_notes_of_the_old_kit_stay_valid_but_it_can_add_none(copies: TwoCopies) -> None:
    old = read_kit_file(copies.kit).keys.root

    def add_notes(name: str) -> None:
        repository, now = copies.opened("near"), copies.hosts.now()
        put_write_off(repository, Losses(files=frozenset([name])), old, now=now, entropy=os.urandom)
        put_release(repository, Release(now, ("0123456789abcdef-1",), reason=name), old, os.urandom)

    add_notes("before")
    assert copies.replace().status == 0
    add_notes("after")
    assert written_off(copies.opened("near")).files == {"before"}
    assert [release.reason for release in read_releases(copies.opened("near"))] == ["before"]


def test_the_archive_of_a_revoked_host_stays_readable(copies: TwoCopies) -> None:
    with copies.etcd.client() as client:
        revision = client.kv.put(b"/shop/late", b"only in the archive").header.revision
    copies.hosts.wait(minutes=2)
    copies.hosts.must("run", "--once")
    copies.hosts.must("recipient", "rotate", "--writer-key", "--root-key", copies.kit)
    assert copies.replace().status == 0
    restore = ("restore", copies.root / "far", "--at", revision, "--to", copies.root / "late.db", "-o", "json")
    assert json.loads(copies.hosts.must(*restore, "-i", copies.new_kit, host="bare"))["revision"] == revision


def test_a_copy_that_was_away_keeps_the_old_keys_until_the_command_is_repeated(copies: TwoCopies) -> None:
    with copies.away("far"):
        said = copies.replace()
    assert (said.status, "keep the old keys" in said.err, "none with the old keys" in said.out) == (3, True, False)
    kit = copies.new_kit.read_text()
    assert str(copies.root / "far") in kit
    copies.night()
    assert all(copies.readable(copies.kit, "far")) and all(copies.readable(copies.new_kit, "near"))

    moved = copies.new_kit.parent.rename(copies.root / "moved")
    assert (copies.replace().status, copies.new_kit.exists()) == (7, False)
    assert copies.replace("--keys", moved).status == 0
    assert (moved / "recovery-kit.txt").read_text() == kit
    assert all(copies.readable(moved / "operator.key", "far")) and not any(copies.readable(copies.kit, "far"))
    assert "No changes were made" in copies.replace("--keys", moved).out


@pytest.mark.extended
def test_the_old_kit_stays_valid_if_the_new_one_cannot_open_the_backups(copies: TwoCopies) -> None:
    copies.kit.write_text(read_kit_file(copies.kit).keys.root.as_text())
    for _ in ("with the host's key of today", "without it"):
        assert copies.replace().status == errors.KeyUnavailable.kind.exit_status
        assert not copies.opened("near").trust.root
        forget_daily_keys(copies.root / "cp1")
    assert copies.replace("-i", copies.key).status == 0
    assert all(copies.readable(copies.new_kit, "near"))


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("name", ["_read", "back_up"])
def test_a_backup_during_which_the_keys_are_replaced_opens_only_with_the_new_ones(
    copies: TwoCopies, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """The backup has its snapshot, or even its daily key. A merge stores its slots in the same way."""
    original = getattr(create, name)

    def replace_first(*arguments: Any) -> Any:
        assert copies.replace(host="laptop").status == 0
        return original(*arguments)

    monkeypatch.setattr(create, name, replace_first)
    copies.hosts.wait(days=1)
    copies.hosts.must("backup", "near")
    assert (copies.readable(copies.new_kit, "near"), copies.readable(copies.kit, "near")) == ([True] * 3, [False] * 3)


@pytest.mark.extended
def test_a_damaged_slot_of_the_new_kit_is_found_without_a_key_and_repaired(copies: TwoCopies) -> None:
    assert copies.replace().status == 0
    copies.night()
    kit = next(recipient.id for recipient in copies.opened("near").trust.recipients if recipient.offline)
    slot = min(copies.root.glob(f"near/keys/*/{kit}.age"))
    damaged = slot.read_bytes()[:-1] + bytes([slot.read_bytes()[-1] ^ 1])
    slot.unlink()
    slot.write_bytes(damaged)
    verify = ("verify", "near", "--all", "--level", "intact")
    assert copies.hosts.type(*verify).status == 4
    copies.hosts.type("repair", "near", "--yes", "-i", copies.new_key)
    copies.hosts.must(*verify)
    assert all(copies.readable(copies.new_kit, "near"))


@pytest.mark.extended
def test_a_switch_to_an_earlier_copy_does_not_bring_the_old_keys_back(copies: TwoCopies) -> None:
    (copies.root / "moved").mkdir()
    copies.hosts.must("copy", "far", copies.root / "moved")
    assert "to also apply it to near" in copies.replace("far").err
    copies.hosts.must("copy", "far", copies.root / "moved", "--switch")
    copies.hosts.must("run", "--once")  # nothing is due, but the archive needs a backup there
    assert copies.readable(copies.new_kit, "moved") == [True] * 3
    assert not any(copies.readable(copies.kit, "moved"))


@pytest.mark.extended
def test_keys_of_an_earlier_replacement_are_never_taken_for_new_ones(copies: TwoCopies) -> None:
    exists = errors.TargetExists.kind.exit_status
    assert copies.replace("operator", "--keys", copies.safe).status == exists
    assert copies.replace("operator").status == 0
    assert not copies.opened("near").trust.root, "a repository whose kit was never replaced stays as it is"
    assert copies.replace().status == exists

    second, third = copies.root / "second", copies.root / "third"
    assert copies.replace("--keys", second).status == 0
    copies.kit = Path(shutil.copy(second / "recovery-kit.txt", copies.root / "paper.txt"))
    assert copies.replace("--keys", second).status == exists
    assert copies.replace("--keys", third).status == 0
    copies.kit = third / "recovery-kit.txt"
    assert copies.replace("--keys", second).status == copies.replace("operator").status == exists
    assert all(copies.readable(copies.kit, "near")) and not any(copies.readable(second / "recovery-kit.txt", "near"))


@pytest.mark.extended
def test_a_further_copy_needs_a_replaced_kit_and_then_has_it_too(copies: TwoCopies) -> None:
    assert copies.replace("--keys", copies.safe / "new").status == 0
    kit = copies.safe / "new/recovery-kit.txt"
    add = ("config", "add", "--to", f"usb={copies.root}/usb")
    refused = copies.hosts.type(*add)
    assert (refused.status, "--root-key" in refused.err, (copies.root / "usb").exists()) == (7, True, False)
    copies.hosts.must(*add, "--root-key", kit)
    copies.night()
    assert copies.readable(kit, "usb") == copies.readable(copies.safe / "new/operator.key", "usb") == [True]


@pytest.mark.extended
def test_the_new_kit_opens_what_a_lifecycle_rule_has_left(copies: TwoCopies) -> None:
    assert copies.replace().status == 0
    copies.night()
    for name in ("trust/0000000000000001", "backstay.json"):
        (copies.root / "near" / name).unlink()
        assert restore_on_a_bare_machine(copies, copies.new_kit) in (0, 3)


@pytest.mark.extended
def test_plain_files_of_an_old_key_are_named_and_the_new_kit_opens_those_of_the_old_kit(copies: TwoCopies) -> None:
    public = read_kit_file(copies.kit).keys.identities[0].public
    (copies.root / "files").mkdir()
    text = copies.hosts.config.read_text().replace('["near", "far"]', '["near", "far", "files"]')
    plain = f'[repositories.files]\nlocation = "{copies.root}/files"\nform = "plain"\nrecipients = ["{public}"]\n'
    copies.hosts.config.write_text(f"{text}\n{plain}")
    copies.night()
    said = copies.replace()
    assert (said.status, "`recipients` of files" in said.err) == (3, True)
    copies.hosts.must("snapshot", "verify", *copies.root.glob("files/*.age"), "-i", copies.new_kit)


@pytest.mark.extended
def test_a_passphrase_is_replaced(copies: TwoCopies) -> None:
    hosts, place, kit = copies.hosts, copies.root / "own", copies.root / "own-kit.txt"
    hosts.variables["BACKSTAY_PASSPHRASE"] = "the first one"
    hosts.must("init", place, "--recovery-kit", kit)
    hosts.must("backup", place, "--endpoints", copies.etcd.endpoint)
    hosts.variables["BACKSTAY_PASSPHRASE"] = "the second one"
    hosts.must("recipient", "replace", place, "passphrase", "--root-key", kit, "--yes")
    hosts.must("recipient", "test", place)
    hosts.variables["BACKSTAY_PASSPHRASE"] = "the first one"
    assert hosts.type("restore", place, "--to", copies.root / "a.db", host="bare").status == 7
