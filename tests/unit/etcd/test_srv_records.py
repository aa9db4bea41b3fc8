"""DNS names the members of a cluster as etcdctl expects it; a real resolver asks a name server of the test."""

import socket
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import dns.flags
import dns.message
import dns.resolver
import dns.rrset
import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.etcd.srv_records import endpoints_in_dns

RECORDS = {
    "_etcd-client-ssl._tcp.etcd.test.": [
        "20 0 2379 m3.etcd.test.",
        "10 0 2379 m1.etcd.test.",
        "10 9 2379 m2.etcd.test.",
    ],
    "_etcd-client._tcp.etcd.test.": ["0 0 3379 plain.etcd.test."],
    "_etcd-client-blue._tcp.etcd.test.": ["0 0 4379 blue.etcd.test."],
}


@contextmanager
def name_server(records: Mapping[str, list[str]]) -> Iterator[int]:
    """Answers on a port of loopback until the end of the block."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listening:
        listening.bind(("127.0.0.1", 0))

        def serve() -> None:
            while len(asked := listening.recvfrom(4096)) and asked[0]:
                query = dns.message.from_wire(asked[0])
                answer = dns.message.make_response(query)
                name = query.question[0].name.to_text()
                if name in records:
                    answer.answer.append(dns.rrset.from_text_list(name, 60, "IN", "SRV", records[name]))
                else:
                    answer.set_rcode(3)
                listening.sendto(answer.to_wire(), asked[1])

        thread = threading.Thread(target=serve)
        thread.start()
        yield listening.getsockname()[1]
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as last:
            last.sendto(b"", listening.getsockname())
        thread.join()


@pytest.fixture(autouse=True)
def resolver(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with name_server(RECORDS) as port:
        own = dns.resolver.Resolver(configure=False)
        own.nameservers, own.port = ["127.0.0.1"], port
        monkeypatch.setattr(dns.resolver, "default_resolver", own)
        yield


def test_members_with_tls_come_first_in_the_order_of_their_records() -> None:
    secure = ("https://m2.etcd.test:2379", "https://m1.etcd.test:2379", "https://m3.etcd.test:2379")
    assert endpoints_in_dns("etcd.test") == (*secure, "http://plain.etcd.test:3379")
    assert endpoints_in_dns("etcd.test", needs_tls=True) == secure
    assert endpoints_in_dns("etcd.test", "blue") == ("http://blue.etcd.test:4379",)


def test_a_domain_without_records_is_named_with_what_was_asked_for() -> None:
    with pytest.raises(BackstayError) as caught:
        endpoints_in_dns("nowhere.test")
    assert isinstance(caught.value, errors.EndpointsNotInDns)
    assert "_etcd-client-ssl._tcp.nowhere.test" in caught.value.why
