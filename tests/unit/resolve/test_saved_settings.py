"""A command uses the proxy and the credentials that were saved for the units, and says where refused ones came from."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.deploy.environment import environment_file
from backstay.resolve.repositories import Access, opened_store
from tests.support.services.s3_stand_in import S3StandIn

KEYS = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "old-secret"}


def access_with(root: Path, saved: dict[str, str], shell: dict[str, str]) -> Access:
    (root / "etc/backstay").mkdir(parents=True)
    (root / "etc/backstay/backstay-etcd.env").write_text(environment_file(saved))
    return Access.from_arguments((), shell).for_recovery(root)


def test_a_bucket_is_reached_through_the_saved_proxy(tmp_path: Path) -> None:
    with S3StandIn() as proxy:  # it also answers requests with a whole URL
        access = access_with(tmp_path, {**KEYS, "HTTP_PROXY": proxy.endpoint}, {})
        with opened_store("s3://backups/etcd?endpoint=http://s3.invalid&allow-http=yes", access) as store:
            store.put("name", b"content")
        assert proxy.asked[0][1].startswith("http://s3.invalid/")


@pytest.mark.parametrize(
    ("secret", "origin"), [("", "came from"), ("old-secret", "came from"), ("new-secret", "not from")]
)
def test_a_refusal_says_where_the_key_came_from(tmp_path: Path, secret: str, origin: str) -> None:
    access = access_with(tmp_path, KEYS, {**KEYS, "AWS_SECRET_ACCESS_KEY": secret} if secret else {})
    with (
        S3StandIn(lambda *_: (403, "SignatureDoesNotMatch")) as server,
        pytest.raises(errors.StorageDenied) as refused,
        opened_store(server.location(), access) as store,
    ):
        store.put("name", b"content")
    assert f"{origin} {tmp_path}/etc/backstay/backstay-etcd.env" in str(refused.value)
    assert "-secret" not in str(refused.value)
