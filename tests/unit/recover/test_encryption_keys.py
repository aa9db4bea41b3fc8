"""Which keys a recovery adds to the EncryptionConfiguration of a host."""

import itertools
from collections.abc import Iterable
from functools import partial
from pathlib import Path

import pytest

from backstay.backups.companions.host_keys import HostKeys
from backstay.durable import LocalDisk
from backstay.host.discovery import HostFiles
from backstay.kube.encryption import read_configuration
from backstay.kube.encryption.key_list import Key, keys_of
from backstay.kube.encryption.readability import check_running, check_store, newest_values
from backstay.recover.host.encryption_keys import (
    KeyPlan,
    beside_cluster,
    beside_each_other,
    beside_peers,
    plan_keys,
    stage_keys,
)
from backstay.snapshot.opened import open_store
from backstay.sources.stored import StoredSource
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
    assert ("must be listed first" in keys.notices[-1]) is (kind == "aescbc")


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
    assert (keys.text, "--encryption-provider-config is not set" in keys.unreadable[0]) == ("", True)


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


ONE, TWO, OTHER_ONE = "aescbc:one:a", "aescbc:two:b", "aescbc:one:x"


def host(*keys: str, resources: tuple[str, ...] = ("secrets",)) -> HostKeys:
    return HostKeys(path="/e", text=configuration(*keys, resources=resources)) if keys else HostKeys()


def join(place: Path, values: list[tuple[bytes, bytes]], own: HostKeys, saved: Iterable[str] = ()) -> KeyPlan:
    with open_store(write_store(place / "db", values)) as store:
        newest = newest_values(cluster := StoredSource(store), "/registry")
        return beside_cluster(plan_keys(own, partial(check_running, cluster, newest), saved), own, newest)


@pytest.mark.parametrize("own", [[ONE], [ONE, TWO], ["identity", TWO], ["aesgcm:two:x"]])
def test_a_joining_host_writes_with_the_key_of_the_cluster(tmp_path: Path, own: list[str]) -> None:
    keys = join(tmp_path, secrets(TWO), host(*own), [configuration(TWO)])
    assert keys_of(read_configuration(keys.text, ""), "secrets")[0] == Key("aescbc", "two", b"b" * 32)
    assert keys.unreadable == ()


def test_a_joining_host_with_the_key_of_the_cluster_keeps_its_file(tmp_path: Path) -> None:
    values = [*secrets(TWO), (b"/registry/configmaps/shop/old", PLAIN)]
    assert join(tmp_path, values, host(TWO, ONE, "identity", resources=("*.*",))) == KeyPlan()


def test_a_joining_host_learns_that_another_resource_is_encrypted_now(tmp_path: Path) -> None:
    values = [*secrets(TWO), *secrets(TWO, directory="/registry/configmaps/shop")]
    assert names(join(tmp_path, values, host(TWO)), "configmaps") == ["two", "identity"]


def test_a_join_never_turns_encryption_off_because_of_a_plain_value(tmp_path: Path) -> None:
    keys = join(tmp_path, [(b"/registry/secrets/shop/a", PLAIN)], host(ONE, "identity"))
    assert (keys.text, len(keys.unreadable)) == ("", 1)


@pytest.mark.parametrize("first", [[ONE], [TWO, ONE], ["identity", ONE], ["aesgcm:one:a"]])
def test_any_three_hosts_read_each_others_writes(first: list[str]) -> None:
    lists = ([ONE], [TWO], [ONE, TWO], [OTHER_ONE], ["identity"])
    for second, third in itertools.product(lists, repeat=2):
        hosts = {"a": host(*first), "b": host(*second), "c": host(*third)}
        plans = beside_each_other(dict.fromkeys(hosts, KeyPlan()), hosts)
        keys = [keys_of(read_configuration(plans[name].text or hosts[name].text, ""), "secrets") for name in hosts]
        assert not any(plan.unreadable for plan in plans.values()), (second, third)
        assert all(writer[0] in reader for writer in keys for reader in keys)


def test_the_host_that_has_missed_a_rotation_follows_the_others() -> None:
    hosts = {"late": host(ONE), "b": host(TWO), "c": host(TWO)}
    plans = beside_each_other(dict.fromkeys(hosts, KeyPlan()), hosts)
    assert (names(plans["late"]), plans["b"], plans["c"]) == (["two", "one"], KeyPlan(), KeyPlan())


def test_a_host_follows_a_wildcard_of_the_others() -> None:
    keys = beside_peers(KeyPlan(), host(ONE), [configuration(TWO, resources=["*.*"])])
    assert (names(keys)[0], names(keys, "deployments.apps")[0], keys.unreadable) == ("two", "two", ())


@pytest.mark.parametrize(("own", "peer"), [(host(), host(ONE)), (host(ONE), host("kms:cloud", ONE))])
def test_a_missing_flag_or_kms_provider_is_refused(own: HostKeys, peer: HostKeys) -> None:
    keys = beside_peers(KeyPlan(), own, [peer.text])
    assert (keys.text, len(keys.unreadable)) == ("", 1)
