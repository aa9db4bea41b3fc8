"""`doctor` finds a missing or overwritten encryption key, and restores it from a backup without losing the current key."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.key_list import keys_of
from backstay.kube.encryption.readability import check_source
from backstay.sources.live import LiveSource
from tests.support.backups.protected_host import ProtectedHost
from tests.support.harness.peers import Peer
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.incidents.followed_advice import SKIPPED
from tests.support.kubernetes.encrypted_values import PLAIN, configuration, secrets

FILE = f"{PKI}/encryption.yaml"
OLD = "aescbc:key:a"
NEW = "aescbc:key:b"
CAUSE = "encryption-key-missing"


@pytest.fixture
def host(newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[ProtectedHost]:
    """A control plane whose Secrets are encrypted with `OLD`, and one backup."""
    plane = ControlPlane(tmp_path / "host", newest_peer)
    plane.path(FILE).write_text(configuration(OLD))
    plane.write_manifest(
        "kube-apiserver", [*plane.commands()["kube-apiserver"], f"--encryption-provider-config={FILE}"]
    )
    with plane:
        host = ProtectedHost(plane, tmp_path / "keys", capsys)
        host.configure(archives=False)
        host.config.write_text(host.config.read_text() + 'companions = ["kubeadm"]\nwatch = false\n')
        plane.wait_ready()
        store(host, secrets(OLD, 3, "/registry/secrets/old"))
        assert host.run("run", "--once") == 0, host.err
        yield host


def store(host: ProtectedHost, items: list[tuple[bytes, bytes]]) -> None:
    with host.plane.client() as client:
        for key, value in items:
            client.kv.put(key, value)


def doctor(host: ProtectedHost, *options: str) -> Any:
    host.run("doctor", *SKIPPED, "-o", "json", *options)
    assert host.out, host.err
    return json.loads(host.out)


def readable_secrets(host: ProtectedHost) -> int:
    with LiveSource(host.plane.client()) as cluster:
        found = check_source(cluster, read_configuration(host.plane.path(FILE).read_text(), FILE))
    assert not found.unreadable
    return found.readable["secrets"]


@pytest.mark.integration
def test_an_overwritten_key_is_added_to_the_current_one(host: ProtectedHost) -> None:
    (backup,) = host.json("list", "near")
    host.plane.path(FILE).write_text(configuration(NEW))
    store(host, secrets(NEW, 600, "/registry/secrets/new"))  # the old key yields a valid padding for some of them
    host.run("run", "--once")

    answer = doctor(host)
    assert answer["cause"] == CAUSE
    assert f"near@{backup['id']}" in answer["sentence"]
    assert "3 Secrets" in answer["sentence"]
    assert answer["next_command"].endswith(f"doctor --fix --cause {CAUSE}")

    fixed = doctor(host, "--fix", "--cause", CAUSE, "--yes")
    assert (fixed["outcome"]["state"], fixed["cause"]) == ("repaired", "none")
    assert "YWFhYWFh" not in host.out + host.err, "the key was printed"
    assert readable_secrets(host) == 603
    first = keys_of(read_configuration(host.plane.path(FILE).read_text(), FILE), "secrets")[0]
    assert first.secret == b"a" * 32, "a host whose file was not overwritten could not read new Secrets"


@pytest.mark.extended
def test_a_deleted_file_is_restored_and_the_repair_can_be_undone(host: ProtectedHost) -> None:
    host.plane.path(FILE).unlink()

    doctor(host, "--fix", "--cause", CAUSE, "--yes")
    assert host.plane.path(FILE).read_text() == configuration(OLD)
    assert host.plane.path(FILE).stat().st_mode & 0o777 == 0o600

    assert doctor(host, "--undo", "--yes")["cause"] == CAUSE


@pytest.mark.extended
def test_a_rotation_that_keeps_the_old_key_is_healthy(host: ProtectedHost) -> None:
    host.plane.path(FILE).write_text(configuration("aesgcm:next:c", OLD))
    assert doctor(host)["cause"] == "none"


@pytest.mark.extended
def test_a_key_that_no_backup_contains_is_not_promised(host: ProtectedHost) -> None:
    host.plane.path(FILE).write_text(configuration("aesgcm:next:c", OLD))
    store(host, [*secrets("aesgcm:unsaved:d", 2), (b"/registry/secrets/shop/plain", PLAIN)])

    answer = doctor(host)

    assert (answer["cause"], answer["repair"]) == (CAUSE, None)
    assert "none of the configured repositories has a backup that contains it" in answer["sentence"]


@pytest.mark.extended
def test_without_the_flag_the_saved_manifest_is_fetched(host: ProtectedHost) -> None:
    (backup,) = host.json("list", "near")
    host.plane.give_api_server()
    host.plane.wait_ready()

    answer = doctor(host)

    assert answer["cause"] == CAUSE
    assert f"--at {backup['id']} --companions" in answer["next_command"]


@pytest.mark.extended
def test_an_api_server_that_may_hold_the_only_copy_of_a_key_is_not_restarted(host: ProtectedHost) -> None:
    unsaved = secrets("aesgcm:unsaved:d", 2)
    store(host, unsaved)
    host.plane.path(FILE).unlink()

    answer = doctor(host)
    assert (answer["cause"], answer["repair"]) == (CAUSE, None)
    assert unsaved[0][0].decode() in host.out
    assert host.run("doctor", *SKIPPED, "--fix", "--cause", CAUSE, "--yes") != 0
    assert not host.plane.path(FILE).exists()

    given_up = json.dumps([key.decode() for key, _ in unsaved])
    host.config.write_text(host.config.read_text() + f"given_up = {given_up}\n")
    assert doctor(host, "--fix", "--cause", CAUSE, "--yes")["outcome"]["state"] == "repaired"


@pytest.mark.extended
def test_values_from_before_the_encryption_are_readable_after_the_repair(host: ProtectedHost) -> None:
    store(host, [(b"/registry/secrets/shop/plain", PLAIN)])
    host.plane.path(FILE).write_text(configuration("aesgcm:next:c"))
    store(host, secrets("aesgcm:next:c"))

    assert doctor(host, "--fix", "--cause", CAUSE, "--yes")["outcome"]["state"] == "repaired"
    assert readable_secrets(host) == 6


@pytest.mark.extended
@pytest.mark.parametrize("resource", ["secrets", "configmaps"])
def test_encrypted_values_between_plain_ones_are_found(resource: str, host: ProtectedHost) -> None:
    directory = f"/registry/{resource}/shop"
    host.plane.path(FILE).write_text(configuration(OLD, "identity", resources=("secrets", "configmaps")))
    store(host, [(f"{directory}/oldest".encode(), PLAIN)])
    store(host, secrets(OLD, 3, "/registry/secrets/old") + secrets(OLD, 3, directory))
    assert host.run("run", "--now") == 0, host.err
    host.plane.path(FILE).write_text(configuration("identity", "aesgcm:next:c"))
    store(host, [(f"{directory}/newest".encode(), PLAIN)])

    assert doctor(host)["cause"] == CAUSE
    assert doctor(host, "--fix", "--cause", CAUSE, "--yes")["outcome"]["state"] == "repaired"
    assert readable_secrets(host) >= 3


@pytest.mark.extended
def test_a_new_key_that_was_never_used_does_not_encrypt_after_the_repair(host: ProtectedHost) -> None:
    host.plane.path(FILE).write_text(configuration("aesgcm:next:c"))

    doctor(host, "--fix", "--cause", CAUSE, "--yes")

    keys = keys_of(read_configuration(host.plane.path(FILE).read_text(), FILE), "secrets")
    assert [key.name for key in keys] == ["key", "next"], "the other hosts could not read new Secrets"
