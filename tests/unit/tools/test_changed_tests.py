"""`make check` finds the unit tests of a changed file."""

from pathlib import Path

import pytest

from tools.changed_tests import unit_tests_of

TESTS = {
    "host/test_a.py": "from backstay.host.procfs import sockets",
    "host/test_b.py": "from backstay.host import (\n    local,\n    procfs,\n)",
    "host/test_c.py": "from tests.support.hosts.kubelet import ControlPlane",
    "store/test_d.py": "from backstay.store import limits",
}


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ("src/backstay/host/procfs.py", "ab"),
        ("src/backstay/host/cri.py", "abc"),
        ("tests/support/hosts/kubelet.py", "c"),
        ("tests/unit/store/test_d.py", "d"),
        ("tests/unit/store/test_deleted.py", ""),
        ("README.md", ""),
    ],
)
def test_a_change_selects_its_tests(changed: str, expected: str, tmp_path: Path) -> None:
    for name, text in TESTS.items():
        file = tmp_path / "tests/unit" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    assert "".join(Path(test).stem[-1] for test in unit_tests_of(tmp_path, [changed])) == expected
