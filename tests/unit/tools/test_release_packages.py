"""The .deb of a small tree, and the signature of a small release: what the tools of every Debian say about them."""

import shutil
import subprocess
from pathlib import Path

import pytest

import backstay
from tests.support.harness.peers import NOT_FOUND
from tools import chart
from tools.release.names import ROOT
from tools.release.packages import make_tree, write_deb
from tools.release.sums import NotSigned, sign, write_sums

EPOCH = 1_767_225_600


def needs(program: str) -> None:
    if shutil.which(program) is None:
        pytest.skip(f"{NOT_FOUND}`{program}` is not on this machine")


def small_deb(place: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The package of an archive that has only its program."""
    monkeypatch.setenv("SOURCE_DATE_EPOCH", str(EPOCH))
    (place / "whole").mkdir(parents=True)
    (place / "whole/backstay").write_text("#!/bin/sh\n")
    (place / "whole/backstay").chmod(0o755)
    make_tree(place / "tree", place / "whole", EPOCH)
    return write_deb(place, place / "tree", "x86_64", backstay.__version__)


@pytest.mark.slow
def test_a_package_names_its_version_and_has_the_same_bytes_each_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs("dpkg-deb")
    first = small_deb(tmp_path / "first", monkeypatch)
    assert first.read_bytes() == small_deb(tmp_path / "second", monkeypatch).read_bytes()

    def said(*words: str) -> str:
        return subprocess.run(["dpkg-deb", *words], capture_output=True, text=True, check=True).stdout

    assert first.name == f"backstay_{backstay.__version__}_amd64.deb"
    assert said("--field", str(first), "Version", "Architecture").split() == [
        "Version:", backstay.__version__, "Architecture:", "amd64",
    ]  # fmt: skip
    files = said("--contents", str(first))
    assert "./usr/bin/backstay -> ../libexec/backstay/backstay" in files, "SELinux labels it as a program"
    assert "./usr/lib/backstay/backstay -> ../../libexec/backstay/backstay" in files, "older units start this"
    for name in ("lib/systemd/system/backstay@.timer", "share/man/man1/backstay-run.1.gz", "bin/kubectl-backstay"):
        assert f" ./usr/{name}\n" in files
    assert {line.split()[1] for line in files.splitlines()} == {"root/root"}


def test_the_chart_has_the_same_bytes_after_a_checkout_that_only_its_owner_can_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = chart.pack_chart(tmp_path / "first", "1.2.3").read_bytes()
    shutil.copytree(chart.CHART, tmp_path / "chart")
    for path in (tmp_path / "chart").rglob("*"):
        path.chmod(0o700 if path.is_dir() else 0o600)
    monkeypatch.setattr(chart, "CHART", tmp_path / "chart")
    assert chart.pack_chart(tmp_path / "second", "1.2.3").read_bytes() == first


def test_the_commands_of_the_guide_notice_a_changed_file_and_another_signer(tmp_path: Path) -> None:
    needs("ssh-keygen")
    for name in ("own", "other"):
        command = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", name, "-f", str(tmp_path / name)]
        subprocess.run(command, check=True)
    release = tmp_path / "release"
    release.mkdir()
    (release / "backstay.deb").write_bytes(b"program")
    write_sums(release)
    with pytest.raises(NotSigned, match=r"missing\.pub is missing"):
        sign(release, tmp_path / "missing")
    sign(release, tmp_path / "own")
    guide = (ROOT / "docs/guide/install.md").read_text("utf-8").partition("## Verify a download")[2]
    add, verify = [line.strip() for line in guide.splitlines() if line.startswith("    ")][:2]

    def is_accepted(line: str) -> bool:
        return subprocess.run(line, shell=True, cwd=release, capture_output=True, check=False).returncode == 0

    assert is_accepted(add) and is_accepted(verify)
    (release / "backstay.deb").write_bytes(b"another")
    assert not is_accepted(add)
    signers = (release / "SIGNERS").read_text()
    (release / "SHA256SUMS").unlink()
    (release / "SHA256SUMS.sig").unlink()
    write_sums(release)
    sign(release, tmp_path / "other")
    (release / "SIGNERS").write_text(signers)  # which the user has kept
    assert is_accepted(add) and not is_accepted(verify)
