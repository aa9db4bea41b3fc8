"""The list of everything that a release contains (SBOM), in the format CycloneDX, which scanners read.

Python packages, Debian's and conda-forge's come from the built files, Rust crates from cargo: only those
that are compiled into the extension.
"""

import json
import os
import subprocess
import uuid
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from email.parser import HeaderParser
from pathlib import Path
from typing import Any
from urllib.parse import quote

from tools.image.python import LIST, PLATFORMS
from tools.image.root import ARCHITECTURES, ROOT, SITE
from tools.release.compilers import RUST
from tools.release.files import HostFiles

Component = dict[str, Any]
_LICENSES = ("LICENSE", "COPYING", "NOTICE", "UNLICENSE")


def write_contents(
    path: Path, version: str, files: Iterable[HostFiles], settings: Mapping[str, str], epoch: int
) -> None:
    """Write the list to `path`. `settings` are those with which the extension was compiled."""
    found: dict[str, Component] = {}
    for each in files:
        for component in (*debian_packages(each), *conda_packages(each), *python_packages(each)):
            found[component["bom-ref"]] = component
    standard = _component(f"pkg:generic/rust-std@{RUST}", "rust-std", RUST, {"expression": "MIT OR Apache-2.0"})
    for component in (*crates(settings), standard):
        found[component["bom-ref"]] = component
    own = found.pop(f"pkg:pypi/backstay@{version}")
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": uuid.uuid5(uuid.NAMESPACE_URL, f"{own['purl']}#{epoch}").urn,
        "version": 1,
        "metadata": {
            "timestamp": datetime.fromtimestamp(epoch, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            "component": own | {"type": "application"},
        },
        "components": [found[name] for name in sorted(found)],
    }
    path.write_text(json.dumps(document, indent=1) + "\n", "utf-8")


def debian_packages(files: HostFiles) -> Iterator[Component]:
    """The packages that `tools/image/root.py` has unpacked."""
    versions: dict[str, str] = json.loads((files.base / "usr/share/backstay/debian.json").read_text("utf-8"))
    for name, version in versions.items():
        address = f"pkg:deb/debian/{quote(name)}@{quote(version, safe='')}?arch={ARCHITECTURES[files.machine]}"
        yield _component(address, name, version)


def conda_packages(files: HostFiles) -> Iterator[Component]:
    """Python and its libraries, which `tools/image/python.py` has copied."""
    versions: dict[str, str] = json.loads((files.base / LIST).read_text("utf-8"))
    for name, version in versions.items():
        address = f"pkg:conda/{name}@{version}?channel=conda-forge&subdir={PLATFORMS[files.machine]}"
        yield _component(address, name, version)


def python_packages(files: HostFiles) -> Iterator[Component]:
    """The installed Python packages, including backstay."""
    for path in (files.backstay / SITE).glob("*.dist-info/METADATA"):
        fields = HeaderParser().parsestr(path.read_text("utf-8"))
        name, version, license = fields["Name"], fields["Version"], fields["License-Expression"]
        address = f"pkg:pypi/{name.lower().replace('_', '-')}@{version}"
        if license:
            yield _component(address, name, version, {"expression": license})
            continue
        words = [
            each.rpartition(" :: ")[2] for each in fields.get_all("Classifier", ()) if each.startswith("License ::")
        ]
        words = words or (fields["License"] or "").splitlines()[:1]
        yield _component(address, name, version, *({"license": {"name": each}} for each in words))


def crates(settings: Mapping[str, str]) -> Iterator[Component]:
    """The crates that are linked into the extension."""
    for package in linked_crates(settings):
        name, version = package["name"], package["version"]
        yield _component(f"pkg:cargo/{name}@{version}", name, version, {"expression": package["license"]})


def write_licenses(path: Path, settings: Mapping[str, str]) -> None:
    """Write the licenses of the linked crates to `path`, each text once. `hatch_build.py` puts the file into the wheel."""
    users: dict[str, list[str]] = {}
    for package in linked_crates(settings):
        for file in sorted(Path(package["manifest_path"]).parent.iterdir()):
            if file.name.upper().startswith(_LICENSES):
                users.setdefault(file.read_text("utf-8").strip(), []).append(f"{package['name']} {package['version']}")
    parts = [f"{', '.join(dict.fromkeys(names))}\n\n{text}\n" for text, names in users.items()]
    path.write_text(f"\n{'-' * 72}\n\n".join(parts), "utf-8")


def linked_crates(settings: Mapping[str, str]) -> list[dict[str, Any]]:
    """Cargo's description of each crate in the extension. Build dependencies and macros are not in it."""
    command = [
        "cargo",
        "metadata",
        "--format-version=1",
        "--locked",
        "--filter-platform",
        settings["CARGO_BUILD_TARGET"],
    ]
    environment = os.environ | settings
    done = subprocess.run(command, cwd=ROOT / "native", env=environment, capture_output=True, check=True)
    metadata = json.loads(done.stdout)
    packages = {each["id"]: each for each in metadata["packages"]}
    nodes = {each["id"]: each for each in metadata["resolve"]["nodes"]}
    linked, waiting = set(), [metadata["resolve"]["root"]]
    while waiting:
        identity = waiting.pop()
        if identity in linked or any("proc-macro" in each["kind"] for each in packages[identity]["targets"]):
            continue
        linked.add(identity)
        dependencies = nodes[identity]["deps"]
        waiting += [each["pkg"] for each in dependencies if any(kind["kind"] is None for kind in each["dep_kinds"])]
    return [packages[identity] for identity in sorted(linked - {metadata["resolve"]["root"]})]


def _component(address: str, name: str, version: str, *licenses: Component) -> Component:
    component = {"type": "library", "bom-ref": address, "name": name, "version": version, "purl": address}
    return component | ({"licenses": list(licenses)} if licenses else {})
