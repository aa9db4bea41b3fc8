"""Requests take the way that the environment names, as Go's and AWS' tools do."""

import socket
import threading

import pytest

from backstay.https.proxies import Proxy, UnsupportedProxy, proxy_for, tunnel

PROXY = {"HTTPS_PROXY": "http://user:p%40ss@proxy.test:3128"}


@pytest.mark.parametrize(
    ("address", "no_proxy"),
    [
        ("https://127.0.0.1:8200", ""),
        ("https://localhost", ""),
        ("http://169.254.169.254/latest", ""),
        ("https://sts.eu.amazonaws.com", "*"),
        ("https://kms.internal", "other.test, .internal"),
        ("https://kms.internal", "internal"),
        ("https://kms.internal", "other.test *.INTERNAL"),
        ("https://kms.internal", "other.test,*"),
        ("https://kms.internal", "internal:443"),
        ("https://10.20.0.11:2379", "10.20.0.0/16,192.168.0.1"),
        ("https://10.20.0.11:2379", "10.20.0.11:2379"),
        ("https://[fd00::5]:2379", "fd00::/8"),
        ("http://proxied.test", ""),
    ],
)
def test_local_and_excepted_hosts_bypass_the_proxy(address: str, no_proxy: str) -> None:
    assert proxy_for(address, {**PROXY, "no_proxy": no_proxy}) is None


@pytest.mark.parametrize(
    ("address", "no_proxy"),
    [
        ("https://sts.eu.amazonaws.com", "eu"),
        ("https://10.20.0.11:2379", "10.20.0.11:2380"),
        ("https://notinternal", "internal"),
    ],
)
def test_everything_else_goes_through_the_proxy(address: str, no_proxy: str) -> None:
    found = proxy_for(address, {**PROXY, "NO_PROXY": no_proxy})
    assert found is not None
    assert (found.host, found.port) == ("proxy.test", 3128)
    assert found.headers == {"Proxy-Authorization": "Basic dXNlcjpwQHNz"}
    assert proxy_for(address, {"all_proxy": "proxy.test"}) == Proxy("proxy.test", 80, {})
    with pytest.raises(UnsupportedProxy):
        proxy_for(address, {"https_proxy": "socks5://proxy.test"})


@pytest.mark.parametrize(
    ("status", "works"), [("200 Connection established", True), ("403 Forbidden", False), ("", False)]
)
def test_a_tunnel_begins_behind_the_answer_of_the_proxy(status: str, works: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        asked: list[bytes] = []

        def serve() -> None:
            client, _ = listening.accept()
            with client:
                asked.append(client.recv(1000))
                if status:
                    client.sendall(f"HTTP/1.1 {status}\r\nVia: test\r\n\r\nSETTINGS".encode())

        thread = threading.Thread(target=serve)
        thread.start()
        proxy = Proxy("127.0.0.1", listening.getsockname()[1], {"Proxy-Authorization": "Basic x"})
        if works:
            with tunnel(proxy, "m1.test:2379", 5) as plain:
                assert plain.recv(100) == b"SETTINGS"
        else:
            with pytest.raises(OSError, match="proxy"):
                tunnel(proxy, "m1.test:2379", 5)
        thread.join()
        assert asked[0].startswith(
            b"CONNECT m1.test:2379 HTTP/1.1\r\nHost: m1.test:2379\r\nProxy-Authorization: Basic x\r\n"
        )
