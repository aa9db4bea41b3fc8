"""Lets tests write to a golden repository (a sample created by any backstay release). It installs a root key that the
tests know and grants access to a new host.
"""

import tarfile
from contextlib import nullcontext
from pathlib import Path

import pytest

from backstay.blobs.local import LocalStore
from backstay.crypto.signatures import SigningKey, read_document, sign_document
from backstay.repository.repository import open_repository, sha256_text
from tests.support.backups.format_1 import creating_format_1
from tests.support.commands.repository_cli import RepositoryCli

DATA = Path(__file__).parents[2] / "data"
# This tar file is not a complete repository. It only contains additional files for host-6084967.tar.xz.
_AUDIT = DATA / "repository/audit.tar.xz"
GOLDEN_ARCHIVES = sorted(
    path for folder in ("repository", "hosts") for path in (DATA / folder).glob("*.tar.xz") if path != _AUDIT
)


def golden_host(archive: Path, directory: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    """Unpack a golden repository and admit a new host to it without changing its format."""
    golden = directory / "golden"
    with tarfile.open(archive) as packed:
        packed.extractall(golden)
    if (golden / "format-1").exists():
        golden /= "format-1"
    cli = RepositoryCli(directory, capsys)
    cli.place = next(golden / name for name in ("place", "near", "sealed") if (golden / name).exists())
    cli.key = next(
        golden / name for name in ("operator.key", "safe/operator.key", "identity") if (golden / name).exists()
    )
    root = SigningKey(bytes(32))
    replace_root_key(cli.place, root)
    cli.kit.write_text(root.as_text())
    is_format_1 = open_repository(LocalStore(cli.place), ()).format == 1
    with creating_format_1() if is_format_1 else nullcontext():
        cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", "today")
    return cli


def replace_root_key(place: Path, root: SigningKey) -> None:
    """Replace a repository's root key with `root`. This is needed because most golden repositories have no recovery
    kit, so their original root key is unavailable.

    The description, trust documents and confirmations are signed again. This is safe because no other file depends on
    their exact bytes.
    """
    previous = ""
    for path in (*sorted(place.glob("trust/*")), place / "backstay.json", *place.glob("confirmations/*")):
        fields = dict(read_document(path.read_bytes(), path.name).fields)
        if "previous" in fields:
            fields["previous"] = previous
        if "root" in fields:
            fields["root"] = [root.public]
        path.unlink()
        path.write_bytes(sign_document(fields, root))
        previous = sha256_text(path.read_bytes())


def restored_hashes(cli: RepositoryCli, place: Path) -> dict[str, str]:
    hashes = {}
    target = cli.directory / "restored.db"
    for point in cli.json("list", place):
        hashes[point["id"]] = cli.json("restore", place, "--at", point["id"], "--to", target, "-i", cli.key)["sha256"]
        target.unlink()
    return hashes
