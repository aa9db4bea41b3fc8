"""A store with an EncryptionConfiguration seals what an API server would, so that an API server can read its directory."""

import base64
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.kube.encryption import plugin_at, read_configuration
from backstay.resolve.store_keys import keys_from
from backstay.server.runner.kms_health import PluginWatch
from tests.support.services.kms_plugin import Plugin, running_plugin

SECRET, POD = b"/registry/secrets/default/a", b"/registry/pods/default/a"
KEY = base64.b64encode(bytes(range(32))).decode()
AESGCM = f"aesgcm: {{keys: [{{name: key1, secret: {KEY}}}]}}"
PLAIN = b"k8s\0hello"


def configuration(*providers: str, resources: str = "secrets") -> str:
    lines = "".join(f"\n  - {each}" for each in providers)
    return (
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n"
        f"- resources: [{resources}]\n  providers:{lines}\n"
    )


def opened_by_an_api_server(text: str, key: bytes, resource: str, value: bytes) -> object:
    return read_configuration(text, "api", connect=plugin_at).open(key, resource, value)


@pytest.fixture
def plugin(tmp_path: Path) -> Iterator[tuple[Plugin, str]]:
    with running_plugin(tmp_path / "kms.sock") as made:
        yield made, made.provider


def test_only_the_listed_resources_are_sealed_and_an_api_server_opens_them() -> None:
    text = configuration(AESGCM, "identity: {}")
    store = keys_from(text, "keys")
    sealed = store.seal(SECRET, PLAIN)
    assert sealed.startswith(b"k8s:enc:aesgcm:v1:key1:")
    assert store.open(SECRET, sealed) == opened_by_an_api_server(text, SECRET, "secrets", sealed) == PLAIN
    assert store.seal(POD, PLAIN) == store.seal(b"mine", PLAIN) == PLAIN


def test_the_wildcard_excludes_resources_that_an_api_server_never_encrypts() -> None:
    store = keys_from(configuration(AESGCM, resources="'*.*'"), "keys")
    for key in (SECRET, POD, b"mine", b"/registry/example.com/widgets/default/a"):
        assert store.seal(key, PLAIN) != PLAIN
    for key in (b"/registry/ranges/serviceips", b"/registry/masterleases/10.0.0.1", b"compact_rev_key"):
        assert store.seal(key, PLAIN) == PLAIN


def test_a_value_that_a_client_has_encrypted_itself_is_stored_as_it_is() -> None:
    store = keys_from(configuration(AESGCM), "keys")
    foreign = b"k8s:enc:secretbox:v1:other:..."
    assert store.seal(SECRET, foreign) == store.open(SECRET, foreign) == store.renewed(SECRET, foreign) == foreign


def test_a_provider_that_only_reads_may_not_be_the_first() -> None:
    old = f"aescbc: {{keys: [{{name: old, secret: {KEY}}}]}}"
    with pytest.raises(BackstayError, match="cannot be used") as caught:
        keys_from(configuration(old), "keys")
    assert isinstance(caught.value, errors.EncryptionConfigInvalid) and "aesgcm or KMS v2" in str(
        caught.value.next_step
    )
    assert len(keys_from(configuration(AESGCM, old), "keys").ciphers) == 2


def test_kms_needs_its_plugin_only_at_the_start(plugin: tuple[Plugin, str]) -> None:
    made, provider = plugin
    text = configuration(provider)
    store = keys_from(text, "keys")
    note = store.note()
    sealed = [store.seal(SECRET, PLAIN) for _ in range(3)]
    assert [store.open(SECRET, each) for each in sealed] == [PLAIN] * 3
    assert made.asked == ["Status", "Encrypt"]
    assert opened_by_an_api_server(text, SECRET, "secrets", sealed[0]) == PLAIN

    made.asked.clear()
    again = keys_from(text, "keys")
    assert note is not None and not again.unopened(note)
    assert again.open(SECRET, sealed[0]) == again.open(SECRET, again.seal(SECRET, PLAIN)) == PLAIN
    assert made.asked == ["Status", "Decrypt"]


def test_a_new_key_of_the_plugin_seals_all_values_again(plugin: tuple[Plugin, str]) -> None:
    made, provider = plugin
    before = keys_from(configuration(provider), "keys")
    sealed = before.seal(SECRET, PLAIN)
    made.key_id = b"two"
    after = keys_from(configuration(provider), "keys")
    assert after.rule != before.rule and not after.is_current(SECRET, sealed)
    renewed = after.renewed(SECRET, sealed)
    assert after.is_current(SECRET, renewed) and after.open(SECRET, renewed) == PLAIN


def test_a_plugin_that_does_not_answer_is_named(tmp_path: Path) -> None:
    away = f"kms: {{apiVersion: v2, name: cloud, endpoint: 'unix://{tmp_path}/none', timeout: 1s}}"
    with pytest.raises(BackstayError) as caught:
        keys_from(configuration(away), "keys")
    assert isinstance(caught.value, errors.KmsPluginFailed) and str(tmp_path) in str(caught.value.where)


def test_a_plugin_that_is_back_is_reached_although_an_earlier_connection_failed(tmp_path: Path) -> None:
    """gRPC shares connections among the channels of a process, so a new channel can repeat the error of a closed one."""
    socket = tmp_path / "kms.sock"
    with grpc.insecure_channel(f"unix:{socket}") as earlier:  # open, like a closed one that gRPC has not yet freed
        with pytest.raises(grpc.RpcError):
            earlier.unary_unary("/v2.KeyManagementService/Status")(b"", timeout=30)
        with running_plugin(socket) as plugin:
            keys_from(configuration(plugin.provider), "keys")
    assert plugin.asked == ["Status"]


def test_a_plugin_that_stops_answering_is_reported_once_a_minute(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    watch = PluginWatch(lambda work: work())
    with running_plugin(tmp_path / "kms.sock") as plugin:
        sealing = keys_from(configuration(plugin.provider.replace("}", ", timeout: 1s}")), "keys")
        watch.tick(0.0, sealing)
        assert not watch.is_failing
    watch.tick(30.0, sealing)
    assert not watch.is_failing
    for now in (60.0, 120.0):
        watch.tick(now, sealing)
        assert watch.is_failing
    with running_plugin(tmp_path / "kms.sock"):
        watch.tick(180.0, sealing)
    assert not watch.is_failing
    assert [each.levelname for each in caplog.records] == ["WARNING"]
