"""Locks of S3 against servers that do not know them: what else is done there goes on, and nothing is put that could be content."""

import http.server
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import pytest

from backstay import errors
from backstay.blobs.s3.bucket_requests import BucketRequests
from backstay.blobs.s3.object_lock import ObjectLocks
from backstay.errors import BackstayError
from backstay.https.aws_credentials import AwsCredentials
from backstay.runtime.clock import SystemClock
from tests.support.etcd.etcd_process import free_ports

ENABLED = b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
TOMORROW = datetime.now(UTC) + timedelta(days=1)


class Server:
    """Answers every question of one kind alike, and remembers what it was asked."""

    def __init__(self, bucket: tuple[int, bytes], retention: tuple[int, bytes]) -> None:
        self.asked: list[str] = []
        self._answers = {"object-lock": bucket, "retention": retention}

    @contextmanager
    def locks(self) -> Iterator[ObjectLocks]:
        server = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.rfile.read(int(self.headers.get("Content-Length") or 0))
                query = self.path.partition("?")[2]
                server.asked.append(f"{self.command} {query}")
                status, body = server._answers[query]
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            do_PUT = do_GET

            def log_message(self, format: str, *arguments: object) -> None:
                """Nothing on stderr."""

        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as listening:
            threading.Thread(target=listening.serve_forever, daemon=True).start()
            try:
                yield locks_at(f"http://127.0.0.1:{listening.server_port}")
            finally:
                listening.shutdown()


def locks_at(endpoint: str) -> ObjectLocks:
    clock = SystemClock()
    credentials = AwsCredentials({"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}, clock)
    return ObjectLocks(BucketRequests("bucket", endpoint, credentials, "s3://bucket/"), "governance")


def code(name: str) -> bytes:
    return f"<Error><Code>{name}</Code><Message>no</Message></Error>".encode()


@pytest.mark.parametrize(
    "bucket",
    [
        (404, code("ObjectLockConfigurationNotFoundError")), (501, code("NotImplemented")), (400, b""),
        (500, b""), (200, b"<ListBucketResult></ListBucketResult>"), (204, b""), (502, b"<html>a proxy</html>"),
    ],
)  # fmt: skip
def test_a_server_without_object_lock_is_detected_with_one_request(bucket: tuple[int, bytes]) -> None:
    server = Server(bucket, (200, b"the content of the object"))
    with server.locks() as locks:
        for _ in range(2):
            with pytest.raises(BackstayError) as raised:
                locks.lock("name", TOMORROW)
            assert isinstance(raised.value, errors.LockUnsupported)
        assert locks.refusal() is not None
    assert server.asked == ["GET object-lock"]


def test_missing_permission_to_query_locks_is_reported() -> None:
    with Server((403, code("AccessDenied")), (403, code("AccessDenied"))).locks() as locks:
        with pytest.raises(BackstayError) as raised:
            locks.lock("name", TOMORROW)
        assert isinstance(raised.value, errors.StorageDenied)


@pytest.mark.parametrize("answer", [(503, code("SlowDown")), (500, code("InternalError"))])
def test_a_busy_server_is_asked_again(answer: tuple[int, bytes]) -> None:
    server = Server(answer, (200, b""))
    with server.locks() as locks:
        for _ in range(2):
            with pytest.raises(BackstayError) as raised:
                locks.refusal()
            assert isinstance(raised.value, errors.StorageBusy)
    assert len(server.asked) == 2


def test_an_unreachable_server_is_not_mistaken_for_one_without_object_lock() -> None:
    (port,) = free_ports(1)
    locks = locks_at(f"http://127.0.0.1:{port}")
    for _ in range(2):
        with pytest.raises(errors.StorageUnreachable):
            locks.refusal()


def test_nothing_is_put_where_the_answer_for_one_object_speaks_of_no_lock() -> None:
    server = Server((200, ENABLED), (200, b"the content of the object"))
    with server.locks() as locks, pytest.raises(BackstayError) as raised:
        locks.lock("name", TOMORROW)
    assert isinstance(raised.value, errors.LockUnsupported)
    assert not [each for each in server.asked if each.startswith("PUT")]
