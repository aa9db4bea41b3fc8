"""Which variables of an etcd that was started by hand are saved and printed."""

import pytest

from backstay.host.manual import is_printable_setting
from backstay.server.settings import FLAGS, RENAMED
from backstay.server.settings.flag_types import variable_of


def test_every_setting_of_a_single_member_is_kept() -> None:
    names = [variable_of(flag) for flag in (*FLAGS, *RENAMED) if not flag.startswith("discovery-")]
    assert [name for name in names if not is_printable_setting(name, "http://localhost:2379")] == []


@pytest.mark.parametrize("name", ["ROOT_PASSWORD", "ROOT_PASS", "PWD", "S3_ACCESS_KEY", "TOKEN", "USER", "CREDENTIALS"])
def test_a_secret_of_a_script_is_left_out(name: str) -> None:
    assert not is_printable_setting(f"ETCD_{name}", "sesame")


def test_an_address_with_a_login_is_left_out() -> None:
    assert not is_printable_setting("ETCD_URL", "http://root:sesame@localhost:2379")
