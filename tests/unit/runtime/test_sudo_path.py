"""A suggested command works where sudo does not search /usr/local/bin, as on RHEL."""

from pathlib import Path

import pytest

from backstay.errors.known_values import Shell, typed_in
from backstay.errors.suggest import OWN, ROUTINE, on_host, suggest
from backstay.runtime.sudo_path import programs_hidden_from_sudo

RHEL = "Defaults    secure_path = /sbin:/bin:/usr/sbin:/usr/bin\n"
DEBIAN = 'Defaults\tsecure_path="/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"\n'


@pytest.mark.parametrize(
    ("files", "is_hidden"),
    [
        ({}, False),
        ({"sudoers": RHEL}, True),
        ({"sudoers": DEBIAN}, False),
        ({"sudoers": f"#{RHEL}"}, False),
        ({"sudoers": RHEL, "sudoers.d/local": DEBIAN}, False),
    ],
)
def test_the_last_secure_path_decides(files: dict[str, str], is_hidden: bool, tmp_path: Path) -> None:
    for name, text in {"../usr/local/bin/k0s": "", **files}.items():
        path = (tmp_path / "etc" / name).resolve()
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    assert programs_hidden_from_sudo(str(tmp_path)) == ({"k0s"} if is_hidden else set())


def test_a_hidden_program_gets_its_path_only_after_sudo() -> None:
    with typed_in(Shell(hidden_from_sudo=frozenset({"backstay", "k0s", "k3s", "rke2-killall.sh"}))):
        doctor = suggest(OWN, "sudo backstay doctor")
        assert on_host("cp2", doctor) == "ssh cp2 sudo /usr/local/bin/backstay doctor"
        assert suggest(OWN, "backstay list") == "backstay list"
        assert suggest(ROUTINE, "sudo systemctl stop k0s && sudo k0s start").endswith(
            "k0s && sudo /usr/local/bin/k0s start"
        )
        assert suggest(ROUTINE, "sudo {} server", "k3s") == "sudo /usr/local/bin/k3s server"
        assert suggest(ROUTINE, "sudo env A={} rke2-killall.sh", 1) == "sudo env A=1 /usr/local/bin/rke2-killall.sh"
