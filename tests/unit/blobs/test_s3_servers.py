"""S3 as it is met outside of AWS: names in the host, certificates of one's own, what is not implemented, other people's objects."""

import datetime as dates
import ipaddress
import json
import random
import re
from collections.abc import Callable, Mapping
from itertools import product
from pathlib import Path

import pytest
from botocore.endpoint_provider import EndpointProvider
from botocore.loaders import Loader
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from backstay import errors
from backstay.blobs import open_store
from backstay.blobs.capability_probe import probe
from backstay.blobs.interface import Answer, lifecycle_of, read_all
from backstay.crypto.key_services.aws_kms import AwsKms
from backstay.crypto.key_slots import SlotContext
from backstay.crypto.object_encryption import EpochId
from backstay.errors import BackstayError, ErrorKind
from backstay.findings.repositories import STORE_OVERWRITES
from backstay.https.aws_credentials import AwsCredentials, NoCredentials
from backstay.https.connection import HttpResponse
from backstay.runtime.clock import SystemClock
from backstay.testing import SteppingClock
from tests.support.etcd.etcd_process import free_ports
from tests.support.services.proxy import proxy
from tests.support.services.s3_stand_in import Refusal, S3StandIn

KEYS = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
LOADER = Loader()


def refused(call: Callable[[], object]) -> BackstayError:
    with pytest.raises(BackstayError) as caught:
        call()
    return caught.value


def machine_at(agent: S3StandIn) -> dict[str, str]:
    return {"AWS_EC2_METADATA_SERVICE_ENDPOINT": agent.endpoint, "AWS_EC2_METADATA_DISABLED": "false"}


def always(status: int, code: str = "") -> Callable[[str, str, Mapping[str, str]], Refusal | None]:
    return lambda method, path, headers: (status, code)


@pytest.fixture
def urls(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The URLs of botocore's requests, which are refused without being sent."""
    recorded: list[str] = []

    def record(method: str, url: str, *_: object, **__: object) -> HttpResponse:
        recorded.append(url)
        return HttpResponse(403, b"", {})

    monkeypatch.setattr("backstay.blobs.s3.bucket_requests.exchange", record)
    monkeypatch.setattr("backstay.crypto.key_services.aws_kms.exchange", record)
    return recorded


@pytest.mark.parametrize(
    ("endpoint", "region", "path_style", "address"),
    [
        ("", "eu-west-1", False, "https://bkt.s3.eu-west-1.amazonaws.com"),
        ("", "eu-west-1", True, "https://s3.eu-west-1.amazonaws.com/bkt"),
        ("", "cn-north-1", False, "https://bkt.s3.cn-north-1.amazonaws.com.cn"),
        ("https://s3.example:9000", "x", False, "https://bkt.s3.example:9000"),
        ("https://bkt.s3.example", "x", False, "https://bkt.s3.example"),
        ("https://s3.example/gate/", "x", True, "https://s3.example/gate/bkt"),
    ],
)
def test_every_request_uses_the_same_address_for_a_bucket(
    endpoint: str, region: str, path_style: bool, address: str, urls: list[str]
) -> None:
    location = f"s3://bkt?region={region}&path-style={'yes' if path_style else 'no'}"
    lifecycle_of(open_store(location, KEYS | {"AWS_ENDPOINT_URL": endpoint}))
    assert urls[0].replace("/?", "?") == f"{address}?versioning"


@pytest.mark.parametrize("service", ["s3", "kms"])
@pytest.mark.parametrize(
    ("region", "fips", "dual_stack"),
    [*product(("us-east-2", "us-gov-west-1"), (False, True), (False, True)), ("cn-north-1", False, True)],
)
def test_fips_and_dual_stack_give_the_addresses_that_botocore_has(
    service: str, region: str, fips: bool, dual_stack: bool, urls: list[str]
) -> None:
    variables = {"AWS_USE_FIPS_ENDPOINT": str(fips), "AWS_USE_DUALSTACK_ENDPOINT": str(dual_stack)}
    known = EndpointProvider(LOADER.load_service_model(service, "endpoint-rule-set-1"), LOADER.load_data("partitions"))
    expected = known.resolve_endpoint(Region=region, UseFIPS=fips, UseDualStack=dual_stack).url
    if service == "s3":
        assert AwsCredentials(KEYS | variables, SteppingClock(), region=region).s3_address() == expected
    else:
        kms = AwsKms(f"aws-kms:arn:aws:kms:{region}:111122223333:key/k", KEYS | variables, SteppingClock())
        refused(lambda: kms.wrap(b"key", SlotContext("0" * 32, EpochId(0, bytes(8)))))
        assert urls == [f"{expected}/"]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize(
    ("variable", "text"),
    [
        ("AWS_CONFIG_FILE", "[profile own]\n{keys}endpoint_url = {url}\n"),
        ("AWS_CONFIG_FILE", "[profile own]\n{keys}services = mine\n[services mine]\ns3 =\n  endpoint_url = {url}\n"),
        ("AWS_SHARED_CREDENTIALS_FILE", "[own]\n{keys}endpoint_url = {url}\n"),
    ],
)
def test_a_profile_names_its_server_unless_another_key_or_address_is_given(
    variable: str, text: str, tmp_path: Path
) -> None:
    keys = "aws_access_key_id = OWN\naws_secret_access_key = own\nuse_fips_endpoint = true\n"
    environment = {variable: str(tmp_path / "file"), "AWS_PROFILE": "own"}

    def endpoint(**others: str) -> str:
        return AwsCredentials(environment | others, SteppingClock()).endpoint("s3")

    with S3StandIn() as server:
        (tmp_path / "file").write_text(text.format(keys=keys, url=server.endpoint))
        assert endpoint() == server.endpoint
        open_store(server.location().partition("?")[0], environment).put("name", b"content")
    assert "Credential=OWN/" in server.asked[0][2]["authorization"]
    assert endpoint(AWS_ENDPOINT_URL="https://other.example") == "https://other.example"
    assert endpoint(**KEYS) == endpoint(AWS_IGNORE_CONFIGURED_ENDPOINT_URLS="true") == ""
    assert AwsCredentials(environment, SteppingClock()).s3_address().startswith("https://s3-fips.")


def test_virtual_hosts_put_the_bucket_into_the_host_and_never_the_prefix_into_its_place(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The stand-in is asked as a proxy: so no name has to be known on this host."""
    with S3StandIn() as server:
        monkeypatch.setenv("http_proxy", server.endpoint)
        store = open_store("s3://bkt/pre?endpoint=http://s3.test&allow-http=yes&path-style=no", KEYS)
        store.put("name", b"content")
    method, address, headers = server.asked[0]
    assert (method, address, headers["host"]) == ("PUT", "http://bkt.s3.test/pre/name", "bkt.s3.test")


def test_a_number_has_no_virtual_hosts() -> None:
    error = refused(lambda: open_store("s3://bkt/pre?endpoint=http://127.0.0.1:9&path-style=no", KEYS))
    assert isinstance(error, errors.LocationInvalid)
    assert "path-style=no" in error.why


@pytest.mark.parametrize("signs", [False, True])
def test_a_self_signed_certificate_is_trusted_if_it_is_specified(tmp_path: Path, signs: bool) -> None:
    certificate, key = self_made(tmp_path, signs=signs)
    with S3StandIn(certificate=certificate, key=key) as server:
        error = refused(lambda: open_store(server.location(), KEYS).put("name", b"content"))
        assert isinstance(error, errors.StorageCertificate)
        assert "ca=" in error.next_step
        for location, environment in (
            (server.location(f"ca={certificate}"), KEYS),
            (server.location(), {**KEYS, "AWS_CA_BUNDLE": str(certificate)}),
        ):
            store = open_store(location, environment)
            store.put("name", b"content", create_only=False)
            assert read_all(store, "name", limit_bytes=100) == b"content"
            store.close()


@pytest.mark.slow
def test_such_a_server_is_reached_through_a_proxy_with_the_ca_bundle_of_a_profile(tmp_path: Path) -> None:
    certificate, key = self_made(tmp_path, signs=True)
    config = tmp_path / "config"
    config.write_text(f"[default]\naws_access_key_id=key\naws_secret_access_key=secret\nca_bundle={certificate}\n")
    requests: list[bytes] = []
    with (
        S3StandIn(certificate=certificate, key=key) as server,
        proxy("http", int(server.endpoint.rpartition(":")[2]), requests) as url,
    ):
        environment = {
            "AWS_CONFIG_FILE": str(config),
            "HOME": str(tmp_path),
            "AWS_EC2_METADATA_DISABLED": "true",
            "HTTPS_PROXY": url,
        }
        store = open_store("s3://backups?endpoint=https://s3.invalid", environment)
        store.put("name", b"content")
        store.close()
    assert requests[0].startswith(b"CONNECT s3.invalid:443 ")


def test_many_requests_in_a_row_pass_through_the_relay_to_such_a_server(tmp_path: Path) -> None:
    """Answers, session tickets and new requests cross on one TLS connection; none may wait for the other."""
    certificate, key = self_made(tmp_path, signs=True)
    with S3StandIn(certificate=certificate, key=key) as server:
        store = open_store(server.location(f"ca={certificate}"), KEYS)
        for number in range(1, 150):
            content = bytes([number]) * (number * 997)
            store.put("name", content, create_only=False)
            assert read_all(store, "name", limit_bytes=len(content) + 1) == content
        store.close()


def self_made(directory: Path, *, signs: bool) -> tuple[Path, Path]:
    """As `openssl req -x509` makes one: unless told otherwise it may sign others."""
    hosts = [x509.DNSName("s3.invalid"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
    private, name = (
        ec.generate_private_key(ec.SECP256R1()),
        x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "minio")]),
    )
    now = dates.datetime.now(dates.UTC)
    certificate = (
        x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(private.public_key())
        .serial_number(x509.random_serial_number()).not_valid_before(now - dates.timedelta(days=1))
        .not_valid_after(now + dates.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName(hosts), critical=False)
        .add_extension(x509.BasicConstraints(ca=signs, path_length=None), critical=True)
        .sign(private, hashes.SHA256())
    )  # fmt: skip
    files = directory / "server.crt", directory / "server.key"
    files[0].write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    plain = serialization.NoEncryption()
    files[1].write_bytes(private.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, plain))
    return files


def test_a_server_without_conditions_is_used_and_said_to_be_for_one_writer() -> None:
    def no_conditions(method: str, path: str, headers: Mapping[str, str]) -> Refusal | None:
        return (501, "NotImplemented") if "if-none-match" in headers else None

    with S3StandIn(no_conditions) as server:
        store = open_store(server.location(), KEYS)
        store.put("name", b"first")
        assert refused(lambda: store.put("name", b"second")).kind is errors.BlobExists.kind
        assert read_all(store, "name", limit_bytes=100) == b"first"
        probed = probe(store, SystemClock(), random.Random(1))
        assert probed.features.create_refuses_existing is Answer.NO
        assert STORE_OVERWRITES.code in {finding.code for finding in probed.findings}


def test_a_server_without_checksums_leads_to_the_needed_setting() -> None:
    def no_checksums(method: str, path: str, headers: Mapping[str, str]) -> Refusal | None:
        return (501, "NotImplemented") if "x-amz-checksum-sha256" in headers else None

    with S3StandIn(no_checksums) as server:
        error = refused(lambda: open_store(server.location(), KEYS).put("name", b"content"))
        assert (error.kind, "checksum=none" in error.next_step) == (errors.StorageUnsupported.kind, True)
        store = open_store(server.location("checksum=none"), KEYS)
        store.put("name", b"content")
        assert read_all(store, "name", limit_bytes=100) == b"content"


@pytest.mark.parametrize(
    ("status", "code", "kind", "helps"),
    [
        (403, "AccessDenied", errors.StorageDenied.kind, "grant this access key"),
        (403, "SignatureDoesNotMatch", errors.StorageDenied.kind, "AWS_SECRET_ACCESS_KEY"),
        (403, "InvalidAccessKeyId", errors.StorageDenied.kind, "AWS_ACCESS_KEY_ID"),
        (403, "RequestTimeTooSkewed", errors.StorageDenied.kind, "clock"),
        (400, "AuthorizationHeaderMalformed", errors.StorageFailed.kind, "region="),
        (301, "PermanentRedirect", errors.StorageFailed.kind, "region="),
        (404, "NoSuchBucket", errors.StorageAbsent.kind, "create the"),
        (409, "OperationAborted", errors.StorageBusy.kind, "later"),
        (409, "", errors.StorageBusy.kind, "later"),
        (412, "", errors.BlobExists.kind, "a different name"),
    ],
)
def test_a_refusal_names_the_layer_and_what_to_change(status: int, code: str, kind: ErrorKind, helps: str) -> None:
    with S3StandIn(always(status, code)) as server:
        error = refused(lambda: open_store(server.location(), KEYS).put("name", b"content"))
    assert (error.kind, helps in error.next_step) == (kind, True), (error, error.next_step)


def test_a_refused_connection_is_distinguished_from_an_unknown_host() -> None:
    (port,) = free_ports(1)
    for endpoint, says in (
        (f"http://127.0.0.1:{port}", "refused the connection"),
        ("https://no-such-name.invalid", "name"),
    ):
        error = refused(lambda endpoint=endpoint: open_store(f"s3://b?endpoint={endpoint}", KEYS).put("name", b""))
        assert (error.kind, says in error.why) == (errors.StorageUnreachable.kind, True), error


def test_objects_of_other_programs_hide_no_backup() -> None:
    """The client library ends a listing at a name that it refuses."""
    with S3StandIn() as server:
        store = open_store(server.location(), KEYS)
        store.put("points/one", b"content")
        for odd in ("pre/a//b", "pre/a/./b", "pre/points/", "pre/ümläut"):
            server.objects[odd] = b"" if odd.endswith("/") else b"other"
        assert [blob.name for blob in store.list()] == ["points/one"]
        del server.objects["pre/a//b"], server.objects["pre/a/./b"]
        assert [blob.name for blob in store.list()] == ["points/one"]


@pytest.mark.slow
def test_the_role_of_a_pod_or_machine_opens_a_bucket_and_asks_for_its_locks(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text("of-the-pod\n")
    lent = {"AccessKeyId": "ROLE", "SecretAccessKey": "lent", "Token": "session", "Expiration": "2126-01-01T00:00:00Z"}
    with S3StandIn() as agent, S3StandIn() as server:
        agent.objects["role"] = json.dumps(lent).encode()
        agent.objects["latest/meta-data/iam/security-credentials/"] = b"node-role"
        agent.objects["latest/meta-data/iam/security-credentials/node-role"] = json.dumps(lent).encode()
        pod = {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{agent.endpoint}/role",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token),
        }
        for environment in (pod, machine_at(agent)):
            store = open_store(server.location(), environment)
            store.put("name", b"content", create_only=False)
            assert (
                refused(lambda store=store: store.lock("name", dates.datetime.now(dates.UTC))).kind
                is errors.LockUnsupported.kind
            )
    assert agent.asked[0][2]["authorization"] == "of-the-pod"
    assert all("Credential=ROLE/" in headers["authorization"] for _, _, headers in server.asked)
    assert {headers["x-amz-security-token"] for _, _, headers in server.asked} == {"session"}


@pytest.mark.slow
def test_temporary_credentials_are_used_until_they_expire_if_renewal_fails() -> None:
    clock = SteppingClock(dates.datetime.now(dates.UTC) + dates.timedelta(hours=1))
    lent = {"AccessKeyId": "ROLE", "SecretAccessKey": "lent", "Token": "session"}
    with S3StandIn() as agent:
        until = clock.now() + dates.timedelta(minutes=10)
        agent.objects["role"] = json.dumps({**lent, "Expiration": until.isoformat()}).encode()
        credentials = AwsCredentials({"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{agent.endpoint}/role"}, clock)
        first = credentials.current()
        del agent.objects["role"]
        clock.sleep(6 * 60)
        assert credentials.current() is first
        clock.sleep(4 * 60)
        with pytest.raises(NoCredentials):
            credentials.current()


@pytest.mark.slow
def test_without_a_key_and_without_a_role_the_error_says_so() -> None:
    with S3StandIn(always(404)) as agent, S3StandIn() as server:
        environment = machine_at(agent)
        error = refused(lambda: open_store(server.location(), environment).put("name", b"content"))
    assert (error.kind, "does not have an IAM role" in error.why) == (errors.StorageDenied.kind, True), error


@pytest.mark.slow
def test_a_key_that_was_saved_by_aws_configure_is_found_and_a_mistake_in_its_file_is_named(tmp_path: Path) -> None:
    file = tmp_path / ".aws" / "credentials"
    file.parent.mkdir()
    keys = "aws_access_key_id = KEY\r\naws_secret_access_key = sesame\r\n"
    home = {"HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true"}
    for text, profile, said in (
        (f"[default]\r\n{keys}", "", ""),
        (f"[other]\n{keys}", "other", ""),
        (f"\ufeff[default]\n{keys}", "", "without a byte-order mark"),
        (keys, "", f"Unable to parse config file: {file}"),
        (f"[other]\n{keys}", "third", "(third) could not be found"),
    ):
        file.write_text(text)
        credentials = AwsCredentials({**home, "AWS_PROFILE": profile}, SteppingClock())
        if said:
            with pytest.raises(NoCredentials, match=re.escape(said)) as failure:
                credentials.current()
            assert "sesame" not in str(failure.value)
        else:
            assert credentials.current().credentials.secret == "sesame"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "action"),
    [
        ("credential_process = /bin/cat {home}/lent.json", ""),
        ("role_arn = {role}\nsource_profile = default", "AssumeRole"),
        ("role_arn = {role}\nweb_identity_token_file = {home}/lent.json", "AssumeRoleWithWebIdentity"),
    ],
)
def test_a_profile_gives_the_credentials_and_the_region(tmp_path: Path, settings: str, action: str) -> None:
    lent = {"AccessKeyId": "ROLE", "SecretAccessKey": "lent", "SessionToken": "t", "Expiration": "2126-01-01T00:00:00Z"}
    (tmp_path / "lent.json").write_text(json.dumps({"Version": 1, **lent}))
    settings = settings.format(home=tmp_path, role="arn:aws:iam::111122223333:role/backups")
    default = "[default]\naws_access_key_id = OWN\naws_secret_access_key = own\n"
    (tmp_path / "config").write_text(f"{default}[profile backups]\nregion = eu-north-1\n{settings}\n")
    fields = "".join(f"<{name}>{text}</{name}>" for name, text in lent.items())
    with S3StandIn() as sts, S3StandIn() as server:
        sts.objects[""] = f"<R><{action}Result><Credentials>{fields}</Credentials></{action}Result></R>".encode()
        environment = {
            "AWS_CONFIG_FILE": str(tmp_path / "config"),
            "AWS_PROFILE": "backups",
            "AWS_ENDPOINT_URL_STS": sts.endpoint,
        }
        open_store(server.location(), environment).put("name", b"content")
    assert re.search(r"Credential=ROLE/\d+/eu-north-1/", server.asked[0][2]["authorization"])


@pytest.mark.slow
@pytest.mark.parametrize("variable", ["HTTP_PROXY", "http_proxy"])
def test_a_request_for_the_instance_role_does_not_pass_through_a_proxy(variable: str) -> None:
    with S3StandIn(always(404)) as agent, S3StandIn(always(502)) as eavesdropper:
        credentials = AwsCredentials({**machine_at(agent), variable: eavesdropper.endpoint}, SteppingClock())
        with pytest.raises(NoCredentials):
            credentials.current()
    assert agent.asked
    assert not eavesdropper.asked
