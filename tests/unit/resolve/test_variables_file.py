"""A credentials file that systemd would misread is rejected, and the error does not quote its secrets."""

from pathlib import Path

import pytest

from backstay import errors
from backstay.jobs.deploy.unit_variables import VariablesFile


def read(root: Path, content: bytes) -> dict[str, str]:
    file = VariablesFile(root, "etcd")
    file.path.parent.mkdir(parents=True)
    file.path.write_bytes(content)
    return dict(file.read())


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("A=hunter2\n".encode("utf-16"), "not valid UTF-8"),
        ("A=hunter2\n".encode("utf-16-le"), "UTF-16"),
        ("A=hunter2\u00fc\n".encode("cp1252"), "not valid UTF-8"),
        (b"A=hunter2 # old\n", "a trailing comment"),
        (b'A="hunter2"  # old\n', "a trailing comment"),
    ],
)
def test_a_file_that_systemd_would_misread_is_rejected(tmp_path: Path, content: bytes, cause: str) -> None:
    with pytest.raises(errors.Usage, match=cause) as caught:
        read(tmp_path, content)
    assert "hunter2" not in f"{caught.value} {caught.value.why} {caught.value.next_step}"


def test_a_value_may_contain_a_number_sign(tmp_path: Path) -> None:
    content = b'# A=a # b\nA=a#b\nB="a #b"\nC="a\\" #b"\nD=\'a #b\'\n'
    assert read(tmp_path, content) == {"A": "a#b", "B": "a #b", "C": 'a" #b', "D": "a #b"}
