"""What a refusal of etcd or of gRPC means: one declared error, with etcd's own words kept."""

import pytest

from backstay import errors
from backstay.errors import ErrorKind
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.grpc_errors import StatusCode, translate_text
from backstay.etcd.transport.calls import together
from backstay.etcd.transport.diagnosis import OtherScheme

PLAIN, SECURE = Endpoint.parse("http://a:1"), Endpoint.parse("https://a:1")
CODE = StatusCode


@pytest.mark.parametrize(
    ("code", "text", "kind"),
    [
        (CODE.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted", errors.RevisionCompacted.kind),
        (CODE.OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision", errors.RevisionFuture.kind),
        (CODE.UNKNOWN, "mvcc: required revision has been compacted", errors.RevisionCompacted.kind),
        (CODE.PERMISSION_DENIED, "etcdserver: permission denied", errors.PermissionDenied.kind),
        (CODE.UNAUTHENTICATED, "etcdserver: invalid auth token", errors.AuthenticationFailed.kind),
        (CODE.INVALID_ARGUMENT, "etcdserver: user name is empty", errors.AuthenticationFailed.kind),
        (CODE.UNAVAILABLE, "etcdserver: request timed out", errors.DeadlineExceeded.kind),
        (CODE.UNAVAILABLE, "etcdserver: no leader", errors.ClusterUnavailable.kind),
        (CODE.UNAVAILABLE, "Socket closed", errors.EndpointUnreachable.kind),
        (CODE.DEADLINE_EXCEEDED, "Deadline Exceeded", errors.DeadlineExceeded.kind),
        (CODE.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded", errors.RequestRefused.kind),
        (CODE.DATA_LOSS, "etcdserver: corrupt cluster", errors.RequestRefused.kind),
        (CODE.UNIMPLEMENTED, "", errors.RequestRefused.kind),
    ],
)
def test_texts_and_codes_become_declared_errors(code: StatusCode, text: str, kind: ErrorKind) -> None:
    error = translate_text(code, text, PLAIN, doing="KV/Range")
    assert error.kind is kind
    assert error.where == "http://a:1"
    assert error.why == (text or code.name)
    assert "KV/Range" in error.what or kind is errors.EndpointUnreachable.kind
    assert error.next_step


def test_a_certificate_without_a_matching_user_leads_to_the_user_flags() -> None:
    error = translate_text(
        CODE.FAILED_PRECONDITION, "etcdserver: user name not found", SECURE, doing="Maintenance/Snapshot"
    )
    assert "--user" in error.next_step


def test_a_handshake_that_failed_is_about_tls_only_where_tls_was_meant() -> None:
    text = "Ssl handshake failed: certificate verify failed"
    assert translate_text(CODE.UNAVAILABLE, text, SECURE).kind is errors.EndpointTls.kind
    assert translate_text(CODE.UNAVAILABLE, text, PLAIN).kind is errors.EndpointUnreachable.kind


def test_several_endpoints_fail_as_one_error() -> None:
    refused = [errors.EndpointUnreachable("no connection", where=f"http://{name}:1") for name in "ab"]
    assert together(refused[:1]) is refused[0]
    alike = together(refused)
    assert isinstance(alike, errors.EndpointUnreachable)
    assert alike.where == "http://a:1, http://b:1"
    mixed = together([refused[0], errors.EndpointTls("bad certificate", where="https://c:1")])
    assert isinstance(mixed, errors.NoHealthyEndpoint)
    assert "http://a:1" in mixed.why
    assert "https://c:1" in mixed.why


def test_the_next_step_for_several_endpoints_names_all_of_them() -> None:
    def problem(name: str, step: str) -> errors.BackstayError:
        return errors.EndpointTls("it uses TLS", where=f"http://{name}:1", next_step=step)

    alike = [problem(name, OtherScheme.of("write https://", [f"https://{name}:1"])) for name in "ab"]
    assert together(alike).next_step == "write https://: `--endpoints https://a:1,https://b:1`"
    assert together([alike[0], problem("b", "renew it")]).next_step == errors.EndpointTls.kind.next_step
