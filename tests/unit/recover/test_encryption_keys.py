"""Which keys a recovery adds to the EncryptionConfiguration of a host."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from pathlib import Path

import pytest

from backstay.backups.companions.host_keys import HostKeys
from backstay.durable import LocalDisk
from backstay.host.discovery import HostFiles
from backstay.kube.encryption import read_configuration
from backstay.kube.encryption.readability import check_store
from backstay.recover.host.encryption_keys import KeyPlan, plan_keys, stage_keys
from backstay.snapshot.opened import open_store
from tests.support.kubernetes.encrypted_values import LOCAL_PROVIDERS, PLAIN, configuration, secrets
from tests.unit.kube.kubernetes_values import write_store


def plan(place: Path, values: list[tuple[bytes, bytes]], text: str, saved: Iterable[str], path: str = "/e") -> KeyPlan:
    with open_store(write_store(place / "db", values)) as store:
        return plan_keys(HostKeys(path=path, text=text), partial(check_store, store), saved)


def names(keys: KeyPlan, resource: str = "secrets") -> list[str]:
    providers = read_configuration(keys.text, "here").providers(resource)
    return [name.rpartition(":")[2] for provider in providers for name in provider.names]


def test_no_backup_is_read_if_the_host_has_the_keys(tmp_path: Path) -> None:
    saved = iter(["unread"])
    assert plan(tmp_path, secrets("aesgcm:one:a"), configuration("aesgcm:one:a"), saved) == KeyPlan()
    assert list(saved) == ["unread"]


@pytest.mark.parametrize("kind", LOCAL_PROVIDERS)
def test_only_keys_that_decrypt_are_added_and_the_present_key_stays_first(tmp_path: Path, kind: str) -> None:
    values = [*secrets(f"{kind}:y:a"), *secrets("aesgcm:1e3:b", directory="/registry/secrets/other")]
    wanted = [configuration("aescbc:unused:u", f"{kind}:y:a"), configuration("aesgcm:1e3:b")]
    keys = plan(tmp_path, values, configuration("aescbc:new:n"), ["{", configuration(f"{kind}:y:x"), *wanted])
    assert (names(keys), keys.unreadable, len(keys.notices)) == (["new", "y", "1e3"], (), 1)


@pytest.mark.parametrize("kind", LOCAL_PROVIDERS)
def test_an_overwritten_key_comes_first_only_if_a_lucky_padding_would_hide_it(tmp_path: Path, kind: str) -> None:
    old, new = f"{kind}:one:a", f"{kind}:one:b"
    keys = plan(tmp_path, secrets(old, 1000), configuration(new), [configuration(old)])
    assert (names(keys), keys.unreadable) == (["one", "one"], ())
    assert ("must come first" in keys.notices[-1]) is (kind == "aescbc")


def test_plain_values_get_identity_and_a_resource_that_is_no_longer_encrypted_stays_so(tmp_path: Path) -> None:
    values = [(b"/registry/secrets/shop/a", PLAIN), *secrets("aesgcm:one:a", directory="/registry/configmaps/shop")]
    keys = plan(tmp_path, values, configuration("aesgcm:one:a"), [])
    assert (names(keys), names(keys, "configmaps"), keys.unreadable) == (["one", "identity"], ["identity", "one"], ())


def test_a_missing_file_is_that_of_the_backup(tmp_path: Path) -> None:
    saved = configuration("aesgcm:one:a")
    assert plan(tmp_path, secrets("aesgcm:one:a"), "", [saved]).text == saved


def test_what_cannot_be_added_is_named(tmp_path: Path) -> None:
    of_kms = [(b"/registry/secrets/shop/a", b"k8s:enc:kms:v1:cloud:\x00\x01w" + bytes(40))]
    keys = plan(tmp_path, of_kms, configuration("aesgcm:two:b"), [configuration("kms:cloud")])
    assert (keys.text, "the kms key `cloud`" in keys.unreadable[0]) == ("", True)
    keys = plan(tmp_path, secrets("aesgcm:one:a"), "", [configuration("aesgcm:one:a")], path="")
    assert (keys.text, "no --encryption-provider-config" in keys.unreadable[0]) == ("", True)


def test_the_file_behind_a_link_is_replaced_and_keeps_its_mode(tmp_path: Path) -> None:
    (tmp_path / "real").touch(0o640)
    (tmp_path / "link").symlink_to("real")
    keys = stage_keys(KeyPlan(path="/link", text="new"), HostFiles(tmp_path), tmp_path / "staged", LocalDisk())
    staged = tmp_path / "staged/real"
    assert (keys.path, staged.read_text(), staged.stat().st_mode) == (
        "/real",
        "new",
        (tmp_path / "real").stat().st_mode,
    )
