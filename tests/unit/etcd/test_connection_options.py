"""Endpoints and credentials as users write them."""

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.etcd.connection_options import ConnectionOptions, Credentials, Endpoint, meant_endpoint, share_an_endpoint


@pytest.mark.parametrize(
    ("text", "shown", "target"),
    [
        ("127.0.0.1", "http://127.0.0.1:2379", "dns:///127.0.0.1:2379"),
        (" etcd-1:4001 ", "http://etcd-1:4001", "dns:///etcd-1:4001"),
        ("https://etcd.example/", "https://etcd.example:2379", "dns:///etcd.example:2379"),
        ("https://[::1]:2379", "https://[::1]:2379", "dns:///[::1]:2379"),
        ("[127.0.0.1]:2379", "http://127.0.0.1:2379", "dns:///127.0.0.1:2379"),
        ("https://[etcd-1]", "https://etcd-1:2379", "dns:///etcd-1:2379"),
        ("HTTP://127.0.0.1:2379", "http://127.0.0.1:2379", "dns:///127.0.0.1:2379"),
        ("unix:/run/etcd.sock", "unix:/run/etcd.sock", "unix:/run/etcd.sock"),
        ("unixs:///run/etcd.sock", "unixs:/run/etcd.sock", "unix:/run/etcd.sock"),
    ],
)
def test_an_endpoint_is_read_as_etcdctl_reads_it(text: str, shown: str, target: str) -> None:
    """Python's URL parser allows only IPv6 in brackets; etcdctl also accepts `[10.0.0.11]:2379`."""
    endpoint = Endpoint.parse(text)
    assert (str(endpoint), endpoint.target) == (shown, target)


@pytest.mark.parametrize(
    "text",
    [
        "", "ftp://a:1", "http://a:99999", "http://a:0", "http://a:x", "http://a/path", "http://u@a", "http://a?x=1",
        "a b", "http://", "unix:", "http://[::1",
    ],
)  # fmt: skip
def test_an_invalid_endpoint_is_refused_with_a_valid_example(text: str) -> None:
    with pytest.raises(BackstayError) as caught:
        Endpoint.parse(text)
    assert isinstance(caught.value, errors.Usage)
    example = caught.value.next_step.split("`")[1]
    assert str(Endpoint.parse(example)) == example


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("https//10.0.0.11:2379", "https://10.0.0.11:2379"),
        ("http:/etcd-1", "http://etcd-1:2379"),
        ("tcp://10.0.0.11:2380/", "https://10.0.0.11:2380"),
        ("https://root:pw@etcd-1:2379/health", "https://etcd-1:2379"),
        ("etcd-1:2379/health", "https://etcd-1:2379"),
        ("[10.0.0.11:2379]", "10.0.0.11:2379"),
        ("[http://etcd-1:2379]", "http://etcd-1:2379"),
        ("https://a:99999", ""),
        ("https://a:1,https://b:1", ""),
    ],
)
def test_a_mistyped_endpoint_is_understood(text: str, meant: str) -> None:
    assert meant_endpoint(text) == meant


def test_credentials_decide_what_an_endpoint_without_a_scheme_means() -> None:
    def scheme(credentials: Credentials) -> str:
        return ConnectionOptions.of(["a"], credentials).endpoints[0].scheme

    assert scheme(Credentials()) == "http"
    assert scheme(Credentials(cacert="ca.crt")) == "https"
    assert scheme(Credentials(insecure_skip_tls_verify=True)) == "https"
    assert scheme(Credentials(cacert="ca.crt", insecure_transport=True)) == "http"


def test_secrets_do_not_show() -> None:
    for secret in (Credentials(user="root", password="geheim"), Credentials(token="geheim")):
        assert "geheim" not in repr(secret)


@pytest.mark.parametrize(
    "given",
    [{"cert": "a"}, {"key": "a"}, {"user": "a", "token": "b"}, {"password": "a"}],
    ids=lambda given: "-".join(given),
)
def test_credentials_that_contradict_each_other_are_refused(given: dict[str, str]) -> None:
    with pytest.raises(BackstayError) as caught:
        Credentials(**given)
    assert isinstance(caught.value, errors.Usage)


def test_options_need_an_endpoint_and_time() -> None:
    with pytest.raises(BackstayError):
        ConnectionOptions(())
    with pytest.raises(BackstayError):
        ConnectionOptions((Endpoint.parse("a"),), dial_timeout_seconds=0)


@pytest.mark.parametrize(
    ("url", "is_same"),
    [
        ("https://127.0.0.1:2379/", True),
        ("HTTPS://LocalHost:2379", True),
        ("127.0.0.1:2379", True),
        ("localhost", True),
        ("http://127.0.0.1:2379", False),  # a password that is meant for TLS must not go there
        ("https://127.0.0.2:2379", False),
        ("https://localhost:2381", False),
        ("https://[", False),
        ("", False),
    ],
)
def test_an_endpoint_is_recognised_in_any_spelling(url: str, is_same: bool) -> None:
    etcd = ["https://10.0.0.1:2379", "https://127.0.0.1:2379", "https://[", ""]
    assert share_an_endpoint([url], etcd) is is_same
    assert share_an_endpoint(etcd, [url]) is is_same
