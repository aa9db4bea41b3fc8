"""The warning of Bitnami's newest start script."""

import pytest

from backstay.remote.statefulset.driver import login_notices


@pytest.mark.parametrize(
    ("image", "may_have_it"),
    [
        ("docker.io/bitnami/etcd:3.5.21-debian-12-r5", False),
        ("registry:5000/etcd:3.5.9@sha256:9f", False),
        ("bitnami/etcd:3.6.9", True),
        ("bitnami/etcd:3.7", True),
        ("bitnami/etcd:latest", True),
        ("bitnami/etcd:3", True),
        ("10.0.0.1:5000/etcd@sha256:1a", True),
    ],
)
def test_only_a_tag_of_an_older_release_rules_that_script_out(image: str, may_have_it: bool) -> None:
    assert bool(login_notices("etcd-0", image)) is may_have_it
