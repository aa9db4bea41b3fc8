"""Access to the snapshots of real clusters in `tests/data/kubernetes`, and to the JSON that their API servers returned
for each object (see the README.md there).

    case = kubernetes_cases.case("k1.37.2-mixed", tmp_path)
    case.snapshot               # the unpacked snapshot file
    case.lines()                # one dict per key: `key`, `modRevision`, `json`, ...
    case.is_compared(line)      # whether backstay's output must match `json`
    case.excepted(key)          # the JSON paths that may differ
    case.encryption             # the options needed to decrypt the snapshot
"""

import functools
import json
import lzma
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2] / "data" / "kubernetes"
NAMES = tuple(sorted(path.parent.name for path in ROOT.glob("*/snapshot.db.xz")))

_CONFIGURATIONS = ("encryption-3.yaml", "encryption.yaml")
"""The EncryptionConfiguration file names to try. The first one that exists covers all of a case's values."""


@dataclass(frozen=True)
class Case:
    """A recorded snapshot and the API server's responses for its objects."""

    name: str
    snapshot: Path

    @property
    def directory(self) -> Path:
        return ROOT / self.name

    @functools.cached_property
    def facts(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads((self.directory / "case.json").read_bytes())
        return found

    @property
    def encryption(self) -> list[str]:
        options: list[str] = []
        for name in _CONFIGURATIONS:
            if (self.directory / name).exists():
                options = ["--encryption-config", str(self.directory / name)]
                break
        keys = self.directory / "kms-keys.json"
        return [*options, "--kms-keys", str(keys)] if keys.exists() else options

    def lines(self) -> Iterator[dict[str, Any]]:
        with lzma.open(self.directory / "objects.jsonl.xz") as file:
            yield from map(json.loads, file)

    @property
    def is_real(self) -> bool:
        """Whether the objects were created by real users and controllers. Test cases whose name ends in `-raw` contain
        randomly generated objects instead.
        """
        return not self.name.endswith("-raw")

    def is_compared(self, line: dict[str, Any]) -> bool:
        """Check whether backstay's JSON for this object must match the API server's.

        The comparison is skipped in two cases:
        * No JSON was recorded for the object.
        * The object is randomly generated, is not a CRD, and is stored in an API version that the API server does not
          serve.
        """
        is_converted = "not served" in line.get("note", "") and line["storedKind"] != "CustomResourceDefinition"
        return line["json"] is not None and (self.is_real or not is_converted)

    @functools.cached_property
    def _excepted(self) -> dict[str, set[str]]:
        found: dict[str, set[str]] = {}
        for each in json.loads((self.directory / "read-differences.json").read_bytes()):
            for key in each["keys"]:
                found.setdefault(key, set()).add(each["path"])
        return found

    def excepted(self, key: str) -> set[str]:
        """Return the JSON paths at which the object `key` is allowed to differ from the expected result.

        For randomly generated objects, these are the fields that the API server changes. For real objects, only a
        container's `resizePolicy` may differ, because its default depends on an alpha feature gate.
        """
        return {".spec.containers[].resizePolicy"} if self.is_real else self._excepted.get(key, set())


def case(name: str, directory: Path) -> Case:
    """Return the test case `name`, unpacking its snapshot into `directory`."""
    path = directory / f"{name}.db"
    if not path.exists():
        path.write_bytes(lzma.decompress((ROOT / name / "snapshot.db.xz").read_bytes()))
    return Case(name, path)


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    """Yield the paths at which two JSON values differ, with list indices written as `[]`. Integers are compared exactly."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for name in ours.keys() | theirs.keys():
            if name in ours and name in theirs:
                yield from differences(ours[name], theirs[name], f"{path}.{name}")
            else:
                yield f"{path}.{name}"
    elif isinstance(ours, list) and isinstance(theirs, list):
        if len(ours) != len(theirs):
            yield path
            return
        for mine, other in zip(ours, theirs, strict=True):
            yield from differences(mine, other, f"{path}[]")
    elif ours != theirs or isinstance(ours, bool) != isinstance(theirs, bool):
        yield path
