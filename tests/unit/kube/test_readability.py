"""Whether an API server can read a whole store. `tests/kubernetes` asks a real one."""

from collections.abc import Callable, Iterable

import pytest

from backstay.kube.encryption import read_configuration
from backstay.kube.encryption.providers import is_garbage
from backstay.kube.encryption.readability import Readability, ReadResult, check_store
from backstay.snapshot.opened import open_store
from tests.support.kubernetes.encrypted_values import LOCAL_PROVIDERS, PLAIN, configuration, secrets
from tests.unit.kube.kubernetes_values import pod, write_store

Check = Callable[[Iterable[tuple[bytes, bytes | None]], str], Readability]


@pytest.fixture
def check(tmp_path_factory: pytest.TempPathFactory) -> Check:
    def run(writes: Iterable[tuple[bytes, bytes | None]], text: str) -> Readability:
        pods = [(b"/registry/pods/shop/p%d" % number, pod()) for number in range(100)]
        with open_store(write_store(tmp_path_factory.mktemp("store") / "db", [*pods, *writes])) as store:
            return check_store(store, read_configuration(text, "here") if text else None)

    return run


def failures(result: Readability) -> list[tuple[str, str, ReadResult, int]]:
    return [(group.provider, group.key_name, group.outcome, len(group.etcd_keys)) for group in result.unreadable]


@pytest.mark.parametrize("kind", LOCAL_PROVIDERS)
def test_only_the_right_key_of_the_right_resource_reads_a_value(check: Check, kind: str) -> None:
    right, values = f"{kind}:one:a", secrets(f"{kind}:one:a")
    for text in (configuration(right), configuration("identity", f"{kind}:two:b", right, resources=["*.*"])):
        assert check(values, text) == Readability(readable={"secrets": 3}, unreadable=(), unknown=())
    for text in ("", configuration(f"{kind}:two:a", "identity"), configuration(right, resources=["configmaps"])):
        assert failures(check(values, text)) == [(kind, "one", ReadResult.KEY_MISSING, 3)]


@pytest.mark.parametrize("kind", LOCAL_PROVIDERS)
def test_each_value_of_an_overwritten_key_is_found_among_those_of_its_successor(check: Check, kind: str) -> None:
    old = secrets(f"{kind}:one:a", 1000, "/registry/secrets/old")
    result = check([*secrets(f"{kind}:one:b"), *old], configuration(f"{kind}:one:b"))
    assert (result.readable, failures(result)) == ({"secrets": 3}, [(kind, "one", ReadResult.KEY_WRONG, 1000)])
    assert set(result.unreadable[0].etcd_keys) == {key for key, _ in old}


@pytest.mark.parametrize("kind", LOCAL_PROVIDERS)
def test_a_wrong_key_hides_the_right_one_of_its_name_only_by_a_lucky_padding(check: Check, kind: str) -> None:
    result = check(secrets(f"{kind}:one:a", 2000), configuration(f"{kind}:one:b", f"{kind}:one:a"))
    assert 2000 - result.readable["secrets"] in (range(1, 30) if kind == "aescbc" else [0])


def test_random_bytes_that_begin_with_a_brace_are_not_an_object() -> None:
    assert is_garbage(b"{\xff\x80")
    assert not is_garbage('{"name":"M\u00fcller"}'.encode())


def test_plain_values_of_a_covered_resource_need_the_provider_identity(check: Check) -> None:
    values = [(key, PLAIN) for key in (b"/registry/secrets/shop/a", b"/registry/ranges/serviceips", b"compact_rev_key")]
    assert failures(check(values, configuration("aesgcm:one:a"))) == [("identity", "", ReadResult.IDENTITY_MISSING, 1)]
    assert failures(check(values, configuration("aesgcm:one:a", "identity"))) == []
    everything = check(values, configuration("aesgcm:one:a", resources=["*.*"]))
    assert {group.resource for group in everything.unreadable} == {"pods", "secrets"}


def test_overwritten_and_deleted_values_do_not_count(check: Check) -> None:
    writes = [*secrets("aesgcm:one:a"), *secrets("aesgcm:two:b", 2), (b"/registry/secrets/shop/s2", None)]
    assert check(writes, configuration("aesgcm:two:b")).unreadable == ()


def test_custom_resources_and_other_prefixes_are_read(check: Check) -> None:
    widgets = secrets("aesgcm:one:a", 2, "/registry/example.com/widgets/shop")
    values = [*widgets, *secrets("aesgcm:one:a", 1, "/tenant/example.com/widgets/shop")]
    result = check(values, configuration("aesgcm:one:a", resources=["widgets.example.com"]))
    assert result.readable == {"widgets.example.com": 2, "": 1}


def test_keys_that_another_program_has_are_unknown(check: Check) -> None:
    of_kms = [(b"/registry/secrets/shop/a", b"k8s:enc:kms:v1:cloud:\x00\x01w" + bytes(40))]
    others = [*secrets("aesgcm:store-630dcd29:a"), *secrets("aescbc:1:a", 1, "/openshift.io/routes/shop")]
    result = check([*of_kms, *others], configuration("kms:cloud"))
    assert (len(result.unknown), result.unreadable) == (3, ())
    assert failures(check(of_kms, configuration("kms:other"))) == [("kms", "cloud", ReadResult.KEY_MISSING, 1)]
